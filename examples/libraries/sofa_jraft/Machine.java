import com.alipay.sofa.jraft.*;
import com.alipay.sofa.jraft.Iterator;
import com.alipay.sofa.jraft.core.StateMachineAdapter;
import com.alipay.sofa.jraft.storage.snapshot.*;
import java.io.*;
import java.util.*;

/** The state machine is the list of its entries, and so is a snapshot. */
final class Machine extends StateMachineAdapter {
    private static final String FILE = "applied";

    /** The entries of the newest snapshot on the disk. */
    List<Json> snapshot = List.of();

    private final Adapter server;
    private List<Json> applied = new ArrayList<>();

    Machine(Adapter server) {
        this.server = server;
    }

    /** Returns the applied entries. The library passes on only commands, so the others come from the log. */
    List<Json> entriesUpTo(long index) {
        while (applied.size() < index) {
            var entry = server.log().getEntry(applied.size() + 1);
            if (entry.getData().hasRemaining()) throw new IllegalStateException("the state machine has missed a command");
            applied.add(Words.entry(entry, Words.lastTerm(applied)));
        }
        return applied;
    }

    public void onApply(Iterator commands) {
        for (; commands.hasNext(); commands.next()) {
            entriesUpTo(commands.getIndex() - 1).add(Json.entry(commands.getTerm(), Words.text(commands.getData())));
            if (commands.done() != null) commands.done().run(Status.OK());
        }
    }

    public void onSnapshotSave(SnapshotWriter writer, Closure done) {
        snapshot = List.copyOf(server.applied());
        try (var file = new ObjectOutputStream(new FileOutputStream(new File(writer.getPath(), FILE)))) {
            file.writeObject(snapshot);
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
        writer.addFile(FILE);
        done.run(Status.OK());
    }

    @SuppressWarnings("unchecked")
    public boolean onSnapshotLoad(SnapshotReader reader) {
        try (var file = new ObjectInputStream(new FileInputStream(new File(reader.getPath(), FILE)))) {
            snapshot = (List<Json>) file.readObject();
        } catch (IOException | ClassNotFoundException failure) {
            throw new IllegalStateException(failure);
        }
        applied = new ArrayList<>(snapshot);
        return true;
    }
}
