import com.alipay.sofa.jraft.ReplicatorGroup;
import com.alipay.sofa.jraft.error.*;
import com.alipay.sofa.jraft.option.RpcOptions;
import com.alipay.sofa.jraft.rpc.*;
import com.alipay.sofa.jraft.rpc.RpcRequests.*;
import com.alipay.sofa.jraft.storage.FileService;
import com.alipay.sofa.jraft.util.Endpoint;
import com.google.protobuf.ByteString;
import java.time.Duration;
import java.util.concurrent.TimeoutException;

/** The RPC client of a node, which makes the kit's calls. */
final class Client implements RpcClient {
    private final EventLoopServer server = EventLoop.current.server;

    public void invokeAsync(Endpoint to, Object request, InvokeContext context, InvokeCallback callback, long timeout) {
        if (request instanceof GetFileRequest file) {
            // A follower blocks while it downloads a snapshot. So it gets the files at once, or gives up.
            var response = FileService.getInstance().handleGetFile(file, null);
            var cancelled = ErrorResponse.newBuilder().setErrorCode(RaftError.ECANCELED.getNumber()).build();
            callback.complete(response instanceof GetFileResponse && !server.hasCrashed() ? response : cancelled, null);
            return;
        }
        if (request instanceof AppendEntriesRequest append && append.hasData()) { // the library reuses the buffer
            request = append.toBuilder().setData(ByteString.copyFrom(append.getData().toByteArray())).build();
        }
        server.call(Words.name(to), request, Duration.ofMillis(timeout)).whenComplete((reply, failure) -> {
            var error = failure instanceof TimeoutException ? new InvokeTimeoutException() : failure;
            server.loop.execute(() -> callback.complete(reply, error));
        });
    }

    /** A node calls this at every start, between restoring its state and its first election. */
    public boolean init(RpcOptions options) {
        server.show("start");
        return true;
    }

    /** A node makes a blocking call only to ping a peer to which it has no connection. */
    public Object invokeSync(Endpoint to, Object request, InvokeContext context, long timeout) throws RemotingException {
        throw new RemotingException("no connection to " + to);
    }

    public boolean checkConnection(Endpoint to) {
        return server.cluster.option("instantReconnect") == 1 || server.isConnected(Words.name(to));
    }

    public boolean checkConnection(Endpoint to, boolean creates) {
        return checkConnection(to);
    }

    public void closeConnection(Endpoint to) {}

    public void registerConnectEventListener(ReplicatorGroup group) {}

    public void shutdown() {}
}
