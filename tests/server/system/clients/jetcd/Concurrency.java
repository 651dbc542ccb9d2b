import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Election;
import io.etcd.jetcd.election.LeaderResponse;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;

/** Uses a lock and an election at the URL in the argument, and prints the results. */
public class Concurrency {
  static ByteSequence bytes(String text) {
    return ByteSequence.from(text.getBytes());
  }

  static String failure(CompletableFuture<?> call) {
    return call.handle((result, error) -> error.getCause().getClass().getSimpleName()).join();
  }

  public static void main(String[] arguments) throws Exception {
    var client = Client.builder().endpoints(arguments[0]).build();
    long one = client.getLeaseClient().grant(600).get().getID();
    long other = client.getLeaseClient().grant(600).get().getID();

    var locks = client.getLockClient();
    var held = locks.lock(bytes("lock"), one).get();
    var waiting = locks.lock(bytes("lock"), other);
    Thread.sleep(300);
    System.out.println("both locked: " + waiting.isDone());
    locks.unlock(held.getKey()).get();
    waiting.get();

    var elections = client.getElectionClient();
    var name = bytes("election");
    System.out.println(failure(elections.leader(name)));
    var observed = new LinkedBlockingQueue<Object>();
    elections.observe(name, new Election.Listener() {
      public void onNext(LeaderResponse response) { observed.add(response.getKv().getValue()); }
      public void onError(Throwable error) { observed.add(error); }
      public void onCompleted() {}
    });
    var leader = elections.campaign(name, one, bytes("first")).get().getLeader();
    System.out.println(observed.take());
    var next = elections.campaign(name, other, bytes("second"));
    elections.proclaim(leader, bytes("proclaimed")).get();
    System.out.println(observed.take());
    elections.resign(leader).get();
    next.get();
    System.out.println(observed.take());
    System.out.println(failure(elections.proclaim(leader, bytes("late"))));
    System.exit(0);
  }
}
