<?xml version="1.0" encoding="UTF-8"?>
<!-- scripts/release sets the version and the repository, and adds the programs as resources. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.github.ottla</groupId>
  <artifactId>ottla-junit</artifactId>
  <version>0.0.0</version>
  <name>ottla-junit</name>
  <description>A Kafka broker for JUnit and Spring Boot tests: starts in milliseconds, and needs no Docker</description>
  <url>https://github.com/OWNER/ottla</url>
  <licenses>
    <license><name>Apache-2.0</name><url>https://www.apache.org/licenses/LICENSE-2.0.txt</url></license>
  </licenses>
  <developers>
    <developer><name>The Ottla project</name><url>https://github.com/OWNER/ottla</url></developer>
  </developers>
  <scm>
    <url>https://github.com/OWNER/ottla</url>
    <connection>scm:git:https://github.com/OWNER/ottla.git</connection>
  </scm>
  <properties>
    <!-- The jar runs in its users' builds, so it needs no newer Java than Spring Kafka and JUnit 6 do. Many projects
         cannot upgrade: an older Lombok, for example, does not compile on JDK 25. -->
    <maven.compiler.release>17</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>
  <!-- The user's project brings these in its own versions, and needs only those that it uses. -->
  <dependencies>
    <dependency><groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter-api</artifactId><version>5.12.2</version><scope>provided</scope></dependency>
    <dependency><groupId>org.springframework</groupId><artifactId>spring-context</artifactId><version>5.3.39</version><scope>provided</scope></dependency>
    <dependency><groupId>org.springframework</groupId><artifactId>spring-test</artifactId><version>5.3.39</version><scope>provided</scope></dependency>
    <dependency><groupId>org.eclipse.microprofile.config</groupId><artifactId>microprofile-config-api</artifactId><version>3.1.1</version><scope>provided</scope></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>3.9.1</version><scope>provided</scope></dependency>
    <dependency>
      <groupId>org.springframework.kafka</groupId><artifactId>spring-kafka-test</artifactId><version>3.3.10</version><scope>provided</scope>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
  </dependencies>
  <build>
    <plugins>
      <plugin><artifactId>maven-resources-plugin</artifactId><version>3.5.0</version></plugin>
      <plugin><artifactId>maven-compiler-plugin</artifactId><version>3.16.0</version></plugin>
      <plugin><artifactId>maven-surefire-plugin</artifactId><version>3.7.0</version></plugin>
      <plugin><artifactId>maven-jar-plugin</artifactId><version>3.5.1</version></plugin>
      <plugin><artifactId>maven-source-plugin</artifactId><version>3.5.0</version></plugin>
      <plugin>
        <artifactId>maven-javadoc-plugin</artifactId>
        <version>3.12.0</version>
        <configuration><doclint>all,-missing</doclint></configuration>
      </plugin>
    </plugins>
  </build>
</project>
