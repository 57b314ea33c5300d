<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <groupId>invalid.treaty</groupId>
  <artifactId>treaty-parent</artifactId>
  <version>0.10.0</version>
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
    <!-- tests/clients/java/linkage overrides these, to see that the jars also link with older libraries. -->
    <boot.version>4.2.1</boot.version>
    <cloud-commons.version>5.1.1</cloud-commons.version>
    <feign.version>13.20</feign.version>
    <junit.version>6.1.3</junit.version>
    <postgresql.version>42.7.15</postgresql.version>
    <resilience4j.version>2.4.0</resilience4j.version>

    <httpcore.version>5.5.1</httpcore.version>
    <maven.compiler.release>25</maven.compiler.release>
    <maven.compiler.parameters>true</maven.compiler.parameters>
    <!-- A copy of this folder lacks the files of cases. In a clone, each module's profile turns its tests on. -->
    <maven.test.skip>true</maven.test.skip>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>

  <build>
    <pluginManagement>
      <plugins>
        <plugin><artifactId>maven-compiler-plugin</artifactId><version>3.16.0</version></plugin>
        <plugin><artifactId>maven-install-plugin</artifactId><version>3.2.0</version></plugin>
        <plugin><artifactId>maven-jar-plugin</artifactId><version>3.5.1</version></plugin>
        <plugin><artifactId>maven-resources-plugin</artifactId><version>3.5.0</version></plugin>
        <plugin>
          <artifactId>maven-surefire-plugin</artifactId>
          <version>3.7.0</version>
          <configuration>
            <!-- The tests log expected errors, and must ignore the settings of the user's own services. -->
            <redirectTestOutputToFile>true</redirectTestOutputToFile>
            <excludedEnvironmentVariables>TREATY_CA_FILE,TREATY_CERT,TREATY_KEY,TREATY_COORDINATOR_URL,TREATY_OUTSIDE,TREATY_SERVER</excludedEnvironmentVariables>
          </configuration>
        </plugin>
      </plugins>
    </pluginManagement>
    <plugins>
      <plugin>
        <artifactId>maven-enforcer-plugin</artifactId>
        <version>3.8.0</version>
        <configuration>
          <rules>
            <requireJavaVersion><version>25</version></requireJavaVersion>
            <requireMavenVersion><version>3.10</version></requireMavenVersion>
          </rules>
        </configuration>
        <executions><execution><goals><goal>enforce</goal></goals></execution></executions>
      </plugin>
      <plugin>
        <artifactId>maven-source-plugin</artifactId>
        <version>3.5.0</version>
        <executions><execution><goals><goal>jar-no-fork</goal></goals></execution></executions>
      </plugin>
      <plugin>
        <artifactId>maven-javadoc-plugin</artifactId>
        <version>3.12.0</version>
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
