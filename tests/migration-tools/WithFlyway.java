import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import org.flywaydb.core.Flyway;

/** Adds standard input to the current folder as a migration, and migrates. The arguments are the URL and the migration's number. */
class WithFlyway {
    public static void main(String[] args) throws Exception {
        URI url = URI.create(args[0]);
        String server = "//" + url.getHost() + ":" + url.getPort();
        String driver = switch (url.getScheme()) {
            case "postgres" -> "postgresql:" + server;
            case "mysql" -> "mariadb:" + server;
            default -> "sqlite:";
        };
        Files.copy(System.in, Path.of("V" + args[1] + "__outbox.sql"));
        Flyway.configure()
            .dataSource("jdbc:" + driver + url.getPath(), url.getUserInfo(), "")
            .locations("filesystem:.")
            .baselineOnMigrate(true)
            .baselineVersion("0")
            .load()
            .migrate();
    }
}
