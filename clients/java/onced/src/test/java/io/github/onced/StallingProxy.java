package io.github.onced;

import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;

/** Stands before a node, counts the connections, and can stall them as a paused process does. */
final class StallingProxy implements AutoCloseable {
    private final ServerSocket server = new ServerSocket(0, 1000, InetAddress.getLoopbackAddress());
    private final List<Socket> accepted = new CopyOnWriteArrayList<>();
    private final URI node;
    private volatile CompletableFuture<Void> resumed = CompletableFuture.completedFuture(null);
    private volatile int dead;

    private interface Task {
        void run() throws IOException;
    }

    StallingProxy(String endpoint) throws IOException {
        node = URI.create(endpoint);
        startDaemon(() -> {
            while (true) {
                Socket caller = server.accept();
                int number = accepted.size();
                accepted.add(caller);
                Socket target = new Socket(node.getHost(), node.getPort());
                startDaemon(() -> forwardBytes(caller, target, number));
                startDaemon(() -> forwardBytes(target, caller, number));
            }
        });
    }

    private static void startDaemon(Task task) {
        Thread thread = new Thread(() -> {
            try {
                task.run();
            } catch (IOException closed) {
                // One side has gone.
            }
        });
        thread.setDaemon(true);
        thread.start();
    }

    private void forwardBytes(Socket from, Socket to, int number) throws IOException {
        try (from;
                to) {
            to.setTcpNoDelay(true);
            InputStream in = from.getInputStream();
            byte[] buffer = new byte[16 << 10];
            for (int n = in.read(buffer); n >= 0; n = in.read(buffer)) {
                resumed.join();
                if (number >= dead) {
                    to.getOutputStream().write(buffer, 0, n);
                }
            }
        }
    }

    String address() {
        return "127.0.0.1:" + server.getLocalPort();
    }

    int connectionCount() {
        return accepted.size();
    }

    void stall() {
        resumed = new CompletableFuture<>();
    }

    void resume() {
        resumed.complete(null);
    }

    /** Drops all that today's connections carry from now on, as a firewall does that has forgotten them. */
    void blackholeOpenConnections() {
        dead = accepted.size();
    }

    @Override
    public void close() throws IOException {
        server.close();
        resume();
        for (Socket socket : accepted) {
            socket.close();
        }
    }
}
