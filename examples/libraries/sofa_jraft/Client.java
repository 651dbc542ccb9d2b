import com.alipay.sofa.jraft.ReplicatorGroup;
import com.alipay.sofa.jraft.error.*;
import com.alipay.sofa.jraft.option.RpcOptions;
import com.alipay.sofa.jraft.rpc.*;
import com.alipay.sofa.jraft.rpc.RpcRequests.*;
import com.alipay.sofa.jraft.storage.FileService;
import com.alipay.sofa.jraft.util.Endpoint;
import com.google.protobuf.ByteString;
import java.util.*;

/** The RPC client of a node. A call ends once: with its response, or with a timeout at the second heartbeat. */
final class Client implements RpcClient {
    record Call(String caller, Object request, InvokeCallback callback, int heartbeat) {}

    record Reply(Call call, Object response) {}

    private final Server server;
    private final List<Call> calls = new ArrayList<>();
    private int heartbeats;

    Client(Server server) {
        this.server = server;
    }

    void receive(Reply reply) {
        if (calls.remove(reply.call())) reply.call().callback().complete(reply.response(), null);
    }

    void expireCalls() {
        while (!calls.isEmpty() && calls.get(0).heartbeat() < heartbeats) {
            calls.remove(0).callback().complete(null, new InvokeTimeoutException());
        }
        heartbeats++;
    }

    public void invokeAsync(Endpoint to, Object request, InvokeContext context, InvokeCallback callback, long timeout) {
        if (request instanceof GetFileRequest file) {
            // A follower blocks while it downloads a snapshot. So it gets the files at once, or gives up.
            var response = FileService.getInstance().handleGetFile(file, null);
            var cancelled = ErrorResponse.newBuilder().setErrorCode(RaftError.ECANCELED.getNumber()).build();
            callback.complete(response instanceof GetFileResponse ? response : cancelled, null);
            return;
        }
        if (request instanceof AppendEntriesRequest append && append.hasData()) { // the library reuses the buffer
            request = append.toBuilder().setData(ByteString.copyFrom(append.getData().toByteArray())).build();
        }
        var call = new Call(server.name, request, callback, heartbeats);
        calls.add(call);
        server.send(Words.name(to), Words.request(request), call);
    }

    /** A node calls this at every start, between restoring its state and its first election. */
    public boolean init(RpcOptions options) {
        server.show("start");
        return true;
    }

    public Object invokeSync(Endpoint to, Object request, InvokeContext context, long timeout) {
        throw new UnsupportedOperationException();
    }

    public boolean checkConnection(Endpoint to) {
        return true;
    }

    public boolean checkConnection(Endpoint to, boolean creates) {
        return true;
    }

    public void closeConnection(Endpoint to) {}

    public void registerConnectEventListener(ReplicatorGroup group) {}

    public void shutdown() {}
}
