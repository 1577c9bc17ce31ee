package io.github.onced.spring;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.AppenderBase;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.slf4j.LoggerFactory;
import org.slf4j.bridge.SLF4JBridgeHandler;

/** Collects what onced warns of in a running application. */
final class WarningCollector extends AppenderBase<ILoggingEvent> implements AutoCloseable {
    final List<String> messages = new CopyOnWriteArrayList<>();

    private final Logger logger = (Logger) LoggerFactory.getLogger("io.github.onced");
    // Held here, because a logger of the JDK forgets its level when it is collected.
    private final java.util.logging.Logger clients = java.util.logging.Logger.getLogger("io.github.onced");
    private final SLF4JBridgeHandler bridge =
            new SLF4JBridgeHandler(); // Boot removes its own when any application ends
    private final Level usual = logger.getLevel();

    WarningCollector() {
        start();
        logger.setLevel(Level.WARN);
        clients.setLevel(java.util.logging.Level.WARNING);
        clients.setUseParentHandlers(false);
        clients.addHandler(bridge);
        logger.setAdditive(false);
        logger.addAppender(this);
    }

    @Override
    protected void append(ILoggingEvent event) {
        messages.add(event.getFormattedMessage());
    }

    @Override
    public void close() {
        logger.detachAppender(this);
        logger.setAdditive(true);
        logger.setLevel(usual);
        clients.setLevel(null);
        clients.setUseParentHandlers(true);
        clients.removeHandler(bridge);
    }
}
