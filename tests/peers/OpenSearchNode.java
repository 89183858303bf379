import java.util.List;
import org.opensearch.Version;
import org.opensearch.common.settings.Settings;
import org.opensearch.env.Environment;
import org.opensearch.node.Node;
import org.opensearch.plugins.PluginInfo;
import org.opensearch.transport.Netty4ModulePlugin;

/** One node of OpenSearch: OpenSearchNode HOST PORT DIRECTORY. */
public class OpenSearchNode extends Node {
    private static final PluginInfo NETTY = new PluginInfo(
            "netty4", "none", "1", Version.CURRENT, "25", Netty4ModulePlugin.class.getName(), List.of(), false);

    private OpenSearchNode(Settings settings) {
        super(new Environment(settings, null), List.of(NETTY), false);
    }

    public static void main(String[] arguments) throws Exception {
        var settings = Settings.builder()
                .put("path.home", arguments[2])
                .put("network.host", arguments[0])
                .put("http.port", arguments[1])
                .put("transport.port", "0")
                .put("discovery.type", "single-node")
                // Otherwise a host with a nearly full disk gets read-only indices.
                .put("cluster.routing.allocation.disk.threshold_enabled", false)
                .put("http.type", "netty4")
                .put("transport.type", "netty4")
                .build();
        new OpenSearchNode(settings).start();
        Thread.currentThread().join();
    }
}
