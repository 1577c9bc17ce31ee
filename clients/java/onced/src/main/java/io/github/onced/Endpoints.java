package io.github.onced;

import java.net.URI;
import java.net.URISyntaxException;
import java.util.Arrays;
import java.util.List;

/** The base URLs of nodes: as users write them, and as the cluster lists them. */
final class Endpoints {
    private Endpoints() {}

    /** Parses texts that may each have several URLs. */
    static List<String> parse(List<String> texts) {
        return texts.stream()
                .flatMap(text -> Arrays.stream(text.split("[,\\s]+")))
                .filter(text -> !text.isEmpty())
                .map(Endpoints::parse)
                .distinct()
                .toList();
    }

    private static String parse(String text) {
        String base = (text.contains("://") ? text : "http://" + text).replaceFirst("/+$", "");
        try {
            URI url = new URI(base).parseServerAuthority();
            if (base.matches("https?://[^@?#]+") && url.getHost() != null && url.getPort() <= 65535) {
                return base;
            }
            throw new URISyntaxException(base, "it needs http or https and a host, without credentials or a query");
        } catch (URISyntaxException e) {
            throw new IllegalArgumentException("\"" + text.replaceFirst("[^/]*@", "...@")
                    + "\" is no base URL of a node, such as http://127.0.0.1:4747: " + e.getReason());
        }
    }

    static boolean hasPath(String base) {
        return base.indexOf('/', "https://".length()) >= 0;
    }

    private static boolean isLocal(String base) {
        return URI.create(base).getHost().matches("(?i)localhost|127(\\.\\d+){3}|0\\.0\\.0\\.0|\\[::1?]");
    }

    /** Returns whether others on the network could read what is sent to it. */
    static boolean isUnencryptedRemote(String base) {
        return !base.startsWith("https:") && !isLocal(base);
    }

    /** Returns the endpoint for an address that a node has listed, or null if this client cannot or must not use it. */
    static String trustedEndpointForMember(String node, String address) {
        String scheme = node.substring(0, node.indexOf("://") + 3);
        try {
            String base = parse(address.contains("://") ? address : scheme + address);
            return base.startsWith(scheme) && !hasPath(base) && (isLocal(node) || !isLocal(base)) ? base : null;
        } catch (IllegalArgumentException e) {
            return null;
        }
    }
}
