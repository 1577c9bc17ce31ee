package io.github.onced;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublisher;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.Map;
import java.util.concurrent.Flow;
import javax.net.ssl.SSLContext;

/** The transport over the JDK's HttpClient, with the client's credentials. */
final class HttpTransport implements Transport {
    private final ApiToken token;
    private final ReloadingFileValue<SSLContext> tls;
    private HttpClient client;

    HttpTransport(String fixedToken, Path tokenFile, TlsFiles files, Log log) {
        token = new ApiToken(fixedToken, tokenFile, log, System::nanoTime);
        tls = new ReloadingFileValue<>(files.files(), files::newSslContext, log);
        clientForCurrentTlsContext(); // now, so that no call spends its time on loading classes
    }

    static String stripAndValidateApiToken(String text, String source) {
        if (!text.strip().matches("[!-~]+")) {
            throw new IllegalArgumentException(source + " has no API token, which is printable ASCII without spaces");
        }
        return text.strip();
    }

    private synchronized HttpClient clientForCurrentTlsContext() {
        SSLContext context = tls.get(false);
        if (client == null || client.sslContext() != context) {
            client = HttpClient.newBuilder()
                    .version(HttpClient.Version.HTTP_1_1)
                    .followRedirects(HttpClient.Redirect.NEVER)
                    .proxy(HttpClient.Builder.NO_PROXY)
                    .sslContext(context)
                    .build();
        }
        return client;
    }

    @Override
    public Reply sendBlocking(String url, Map<String, String> headers, String body)
            throws IOException, InterruptedException {
        return sendBlocking(url, headers, body, () -> {});
    }

    @Override
    public Reply sendBlocking(String url, Map<String, String> headers, String body, Runnable connected)
            throws IOException, InterruptedException {
        if (body == null) {
            connected.run(); // HttpClient shows its progress only by asking for a body
        }
        while (true) {
            String apiToken = token.get();
            Reply reply = sendOnce(url, headers, body == null ? null : new SendTrackingBody(body, connected), apiToken);
            if (url.endsWith("/healthz")
                    || !token.rotateAndCheckIfResendNeeded(apiToken, reply.status())) { // that takes any token
                return reply;
            }
        }
    }

    private Reply sendOnce(String url, Map<String, String> headers, SendTrackingBody body, String apiToken)
            throws IOException, InterruptedException {
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(url));
        headers.forEach(request::header);
        if (apiToken != null) {
            request.header("Authorization", "Bearer " + apiToken);
        }
        if (body != null) {
            request.header("Content-Type", "application/json").POST(body);
        }
        try {
            // Not sendAsync, which delivers responses through the common pool: the application can fill that.
            HttpResponse<byte[]> response =
                    clientForCurrentTlsContext().send(request.build(), HttpResponse.BodyHandlers.ofByteArray());
            String text = new String(response.body(), StandardCharsets.UTF_8);
            return new Reply(response.statusCode(), response.headers(), text);
        } catch (IOException e) {
            throw body == null || body.begun ? e : new NotSent(e.toString(), e);
        }
    }

    @Override
    public synchronized void disconnect() {
        if (client != null) {
            client.shutdown(); // close() would wait for a commit in flight, and shutdownNow() would abort it
        }
        client = null;
    }

    /** Knows whether it may have been sent. The exception does not say, since HttpClient can repeat a request. */
    private static final class SendTrackingBody implements BodyPublisher {
        private final BodyPublisher bytes;
        private final Runnable connected;
        volatile boolean begun;

        SendTrackingBody(String text, Runnable connected) {
            this.connected = connected;
            bytes = BodyPublishers.ofString(text);
        }

        @Override
        public long contentLength() {
            return bytes.contentLength();
        }

        @Override
        public void subscribe(Flow.Subscriber<? super ByteBuffer> subscriber) {
            begun = true;
            connected.run();
            bytes.subscribe(subscriber);
        }
    }
}
