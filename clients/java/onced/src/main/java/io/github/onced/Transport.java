package io.github.onced;

import java.io.IOException;
import java.net.http.HttpHeaders;
import java.util.Map;

/** Sends one HTTP request, and blocks until its response is complete or the thread is interrupted. */
interface Transport {
    record Reply(int status, HttpHeaders headers, String text) {}

    /** The request certainly did not reach a node. */
    final class NotSent extends IOException {
        private static final long serialVersionUID = 1L;

        NotSent(String message, Throwable cause) {
            super(message, cause);
        }
    }

    /** Sends a POST, or without a body a GET. */
    Reply sendBlocking(String url, Map<String, String> headers, String body) throws IOException, InterruptedException;

    /** The same, and tells when the request has a connection whose handshake is over, if it gets one. */
    default Reply sendBlocking(String url, Map<String, String> headers, String body, Runnable connected)
            throws IOException, InterruptedException {
        connected.run();
        return sendBlocking(url, headers, body);
    }

    /** Gives up the connections. A later request opens new ones. */
    default void disconnect() {}
}
