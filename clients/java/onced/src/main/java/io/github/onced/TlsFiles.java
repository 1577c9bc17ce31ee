package io.github.onced;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Objects;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** The PEM files of a client. Each may be null. */
record TlsFiles(Path ca, Path certificate, Path key) {
    /** The private key is beside its certificate, as client.key is for client.crt, or else in the same file. */
    static TlsFiles withKeyBesideCertificate(Path ca, Path certificate) {
        if (certificate == null) {
            return new TlsFiles(ca, null, null);
        }
        Path beside = Path.of(certificate.toString().replaceFirst("(\\.pem)?(\\.crt)?$", "") + ".key");
        return new TlsFiles(ca, certificate, Files.exists(beside) ? beside : certificate);
    }

    List<Path> files() {
        return Stream.of(ca, certificate, key).filter(Objects::nonNull).toList();
    }

    /** Takes the texts of the files. */
    SSLContext newSslContext(List<String> texts) {
        try {
            if (texts.isEmpty()) {
                return SSLContext.getDefault();
            }
            SSLContext context = SSLContext.getInstance("TLS");
            context.init(
                    certificate == null ? null : keyManagers(texts.get(texts.size() - 2), texts.get(texts.size() - 1)),
                    ca == null ? null : trustManagers(texts.get(0)),
                    null);
            return context;
        } catch (GeneralSecurityException | IOException | IllegalArgumentException e) {
            throw new IllegalArgumentException("the TLS files " + files() + " cannot be used: " + e.getMessage(), e);
        }
    }

    private TrustManager[] trustManagers(String pem) throws GeneralSecurityException, IOException {
        KeyStore store = emptyKeyStore();
        for (Certificate authority : parseCertificates(ca, pem)) {
            store.setCertificateEntry("ca" + store.size(), authority);
        }
        TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return factory.getTrustManagers();
    }

    private KeyManager[] keyManagers(String certificatePem, String keyPem)
            throws GeneralSecurityException, IOException {
        Certificate[] chain = parseCertificates(certificate, certificatePem).toArray(new Certificate[0]);
        List<byte[]> keys = decodePemBlocks("PRIVATE KEY", keyPem);
        if (keys.isEmpty()) {
            throw new IllegalArgumentException(key + " has no private key that begins with BEGIN PRIVATE KEY;"
                    + " openssl pkcs8 -topk8 -nocrypt converts other forms");
        }
        PrivateKey secret = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm())
                .generatePrivate(new PKCS8EncodedKeySpec(keys.get(0)));
        char[] password = "in memory".toCharArray();
        KeyStore store = emptyKeyStore();
        store.setKeyEntry("client", secret, password, chain);
        KeyManagerFactory factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        factory.init(store, password);
        return factory.getKeyManagers();
    }

    private static KeyStore emptyKeyStore() throws GeneralSecurityException, IOException {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        return store;
    }

    private static List<Certificate> parseCertificates(Path file, String pem) throws GeneralSecurityException {
        List<Certificate> found = new ArrayList<>();
        for (byte[] block : decodePemBlocks("CERTIFICATE", pem)) {
            found.add(CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(block)));
        }
        if (found.isEmpty()) {
            throw new IllegalArgumentException(file + " has no certificate in PEM format");
        }
        return found;
    }

    private static List<byte[]> decodePemBlocks(String label, String pem) {
        return Pattern.compile("-----BEGIN " + label + "-----([^-]*)-----END")
                .matcher(pem)
                .results()
                .map(block -> Base64.getMimeDecoder().decode(block.group(1)))
                .toList();
    }
}
