<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <groupId>invalid.treaty</groupId>
  <artifactId>treaty-parent</artifactId>
  <version>0.9.0</version>
  <packaging>pom</packaging>
  <description>Client for Treaty, a distributed-transaction coordinator</description>
  <licenses>
    <license><name>Apache-2.0</name></license>
  </licenses>

  <modules>
    <module>client</module>
    <module>starter</module>
  </modules>

  <properties>
    <httpcore.version>5.3.6</httpcore.version>
    <maven.compiler.release>17</maven.compiler.release>
    <maven.compiler.parameters>true</maven.compiler.parameters>
    <!-- A copy of this folder lacks the files of cases. In a clone, each module's profile turns its tests on. -->
    <maven.test.skip>true</maven.test.skip>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>

  <build>
    <pluginManagement>
      <plugins>
        <plugin><artifactId>maven-compiler-plugin</artifactId><version>3.14.1</version></plugin>
        <plugin><artifactId>maven-install-plugin</artifactId><version>3.1.4</version></plugin>
        <plugin><artifactId>maven-jar-plugin</artifactId><version>3.4.2</version></plugin>
        <plugin><artifactId>maven-resources-plugin</artifactId><version>3.3.1</version></plugin>
        <plugin>
          <artifactId>maven-surefire-plugin</artifactId>
          <version>3.5.4</version>
          <configuration>
            <!-- The tests log expected errors, and must ignore the settings of the user's own services. -->
            <redirectTestOutputToFile>true</redirectTestOutputToFile>
            <excludedEnvironmentVariables>TREATY_CA_FILE,TREATY_CERT,TREATY_KEY,TREATY_COMPAT,TREATY_COORDINATOR_URL,TREATY_OUTSIDE,TREATY_SERVER</excludedEnvironmentVariables>
          </configuration>
        </plugin>
      </plugins>
    </pluginManagement>
    <plugins>
      <plugin>
        <artifactId>maven-source-plugin</artifactId>
        <version>3.3.1</version>
        <executions><execution><goals><goal>jar-no-fork</goal></goals></execution></executions>
      </plugin>
      <plugin>
        <artifactId>maven-javadoc-plugin</artifactId>
        <version>3.11.2</version>
        <configuration>
          <doclint>none</doclint> <!-- the lint suite checks the comments -->
          <detectOfflineLinks>false</detectOfflineLinks>
          <excludePackageNames>treaty.internal:treaty.jdbc:treaty.spring.internal:treaty.spring.internal.jpa</excludePackageNames>
          <additionalJOption>-J-XX:TieredStopAtLevel=1</additionalJOption>
        </configuration>
        <executions><execution><goals><goal>jar</goal></goals></execution></executions>
      </plugin>
    </plugins>
  </build>
</project>
