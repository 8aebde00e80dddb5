import static org.junit.jupiter.api.Assertions.assertEquals;

import com.github.dockerjava.api.model.PortBinding;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.Map;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.testcontainers.DockerClientFactory;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.utility.MountableFile;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.dynamodb.DynamoDbClient;
import software.amazon.awssdk.services.dynamodb.model.AttributeValue;

/** Quorate in Testcontainers: {@code mvn test}. */
class UsersTest {
  static final GenericContainer<?> quorate =
      new GenericContainer<>(System.getenv().getOrDefault("QUORATE_IMAGE", "quorate"))
          .withCommand("local", "--seed", "/seed")
          .withCopyFileToContainer(MountableFile.forHostPath("../seed"), "/seed")
          .withExposedPorts(8000)
          .waitingFor(Wait.forHttp("/healthz"));
  static final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  static URI endpoint;
  static DynamoDbClient db;

  @BeforeAll
  static void start() {
    // Nothing authenticates requests, and Testcontainers would publish the port on all addresses.
    if (DockerClientFactory.instance().dockerHostIpAddress().equals("localhost")) {
      quorate.withCreateContainerCmdModifier(
          create -> create.getHostConfig().withPortBindings(PortBinding.parse("127.0.0.1::8000")));
    }
    quorate.start();
    endpoint = URI.create("http://" + quorate.getHost() + ":" + quorate.getMappedPort(8000));
    db = DynamoDbClient.builder()
        .endpointOverride(endpoint)
        .region(Region.US_EAST_1)
        .credentialsProvider(StaticCredentialsProvider.create(AwsBasicCredentials.create("test", "test")))
        .build();
  }

  @AfterAll
  static void stop() {
    quorate.stop();
  }

  @BeforeEach
  void reset() throws Exception {
    var reset = HttpRequest.newBuilder(endpoint.resolve("/_quorate/reset"))
        .POST(HttpRequest.BodyPublishers.noBody())
        .build();
    assertEquals(200, http.send(reset, HttpResponse.BodyHandlers.discarding()).statusCode());
  }

  @Test
  void aUserIsAdded() {
    db.putItem(put -> put.tableName("users").item(Map.of("id", AttributeValue.fromS("grace"))));
    assertEquals(3, db.scan(scan -> scan.tableName("users")).items().size());
  }

  @Test
  void eachTestBeginsWithTheSeed() {
    assertEquals(2, db.scan(scan -> scan.tableName("users")).items().size());
  }
}
