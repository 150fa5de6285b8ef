<!-- An application with tests on Spring's @EmbeddedKafka. tests/test_packages.py switches them as the manual says. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>3.5.7</version>
    <relativePath/>
  </parent>
  <groupId>compat</groupId>
  <artifactId>embedded-kafka</artifactId>
  <version>1</version>
  <properties>
    <!-- Spring Boot 2.7 and 3.2 cannot scan the classes of Java 25. -->
    <java.version>17</java.version>
    <surefire.runOrder>alphabetical</surefire.runOrder>
  </properties>
  <dependencies>
    <dependency><groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter</artifactId></dependency>
    <dependency><groupId>org.springframework.kafka</groupId><artifactId>spring-kafka</artifactId></dependency>
    <dependency><groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-test</artifactId><scope>test</scope></dependency>
    <dependency><groupId>org.springframework.kafka</groupId><artifactId>spring-kafka-test</artifactId><scope>test</scope></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-streams</artifactId><scope>test</scope></dependency>
  </dependencies>
</project>
