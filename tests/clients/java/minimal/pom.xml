<?xml version="1.0" encoding="UTF-8"?>
<!-- A project whose only dependency is one of Treaty's artifacts, so Maven resolves only what that one declares. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>invalid.treaty</groupId>
  <artifactId>treaty-minimal</artifactId>
  <version>1</version>

  <properties><treaty.group>invalid.treaty</treaty.group></properties>

  <dependencies>
    <dependency><groupId>${treaty.group}</groupId><artifactId>${treaty.artifact}</artifactId><version>${treaty.version}</version></dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin><artifactId>maven-dependency-plugin</artifactId><version>3.11.0</version></plugin>
    </plugins>
  </build>
</project>
