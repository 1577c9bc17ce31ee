package io.github.onced.spring.kafka;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;

/** Passes connections on to a server while it is open. */
final class TcpProxy implements AutoCloseable {
    private final ServerSocket server = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));
    private final List<Socket> sockets = new CopyOnWriteArrayList<>();
    volatile boolean open;

    TcpProxy(URI target) throws IOException {
        runInBackground(() -> {
            while (true) {
                Socket in = server.accept();
                sockets.add(in);
                if (!open) {
                    in.close();
                    continue;
                }
                Socket out = new Socket(target.getHost(), target.getPort());
                sockets.add(out);
                runInBackground(() -> in.getInputStream().transferTo(out.getOutputStream()));
                runInBackground(() -> out.getInputStream().transferTo(in.getOutputStream()));
            }
        });
    }

    private static void runInBackground(Callable<?> work) {
        new Thread(new FutureTask<>(work)).start();
    }

    int port() {
        return server.getLocalPort();
    }

    void cutConnections() throws IOException {
        open = false;
        for (Socket socket : sockets) {
            socket.close();
        }
    }

    @Override
    public void close() throws IOException {
        server.close();
        cutConnections();
    }
}
