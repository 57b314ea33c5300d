<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>invalid.treaty</groupId>
    <artifactId>treaty-parent</artifactId>
    <version>0.10.0</version>
  </parent>
  <artifactId>treaty-client</artifactId>

  <dependencies>
    <!-- The jar has its own renamed copy, so an application neither needs this nor meets a second version. -->
    <dependency>
      <groupId>org.apache.httpcomponents.core5</groupId>
      <artifactId>httpcore5</artifactId>
      <version>${httpcore.version}</version>
      <optional>true</optional>
    </dependency>
    <dependency>
      <groupId>org.postgresql</groupId>
      <artifactId>postgresql</artifactId>
      <version>${postgresql.version}</version>
      <optional>true</optional>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-api</artifactId>
      <version>1.86.0</version>
      <optional>true</optional>
    </dependency>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter-api</artifactId>
      <version>${junit.version}</version>
      <optional>true</optional>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <configuration><forceCreation>true</forceCreation></configuration> <!-- or the last build's jar is shaded again -->
      </plugin>
      <plugin>
        <artifactId>maven-shade-plugin</artifactId>
        <version>3.6.2</version>
        <executions><execution><goals><goal>shade</goal></goals></execution></executions>
        <configuration>
          <createDependencyReducedPom>false</createDependencyReducedPom>
          <!-- Or the unshaded jar would lie beside the real one, where target/*.jar finds it. -->
          <outputDirectory>${project.build.directory}/shade</outputDirectory>
          <minimizeJar>true</minimizeJar>
          <artifactSet><includes><include>org.apache.httpcomponents.core5:httpcore5</include></includes></artifactSet>
          <filters>
            <filter>
              <artifact>org.apache.httpcomponents.core5:httpcore5</artifact>
              <excludes><exclude>META-INF/MANIFEST.MF</exclude></excludes>
            </filter>
          </filters>
          <relocations>
            <relocation><pattern>org.apache.hc.core5</pattern><shadedPattern>treaty.internal.httpcore</shadedPattern></relocation>
          </relocations>
        </configuration>
      </plugin>
    </plugins>
  </build>

  <profiles>
    <profile>
      <id>tests</id>
      <activation><file><exists>${basedir}/../../sql_cases.txt</exists></file></activation>
      <properties>
        <maven.test.skip>false</maven.test.skip>
        <argLine>"-Djdk.net.hosts.file=${project.basedir}/src/test/resources/hosts"</argLine>
      </properties>
      <dependencies>
        <dependency>
          <groupId>org.junit.jupiter</groupId>
          <artifactId>junit-jupiter-engine</artifactId>
          <version>${junit.version}</version>
          <scope>test</scope>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
