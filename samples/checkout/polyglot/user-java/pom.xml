<?xml version="1.0" encoding="UTF-8"?>
<!-- ../install builds it, with the version of this clone's starter as treaty.version. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-parent</artifactId><version>4.2.1</version><relativePath/>
  </parent>
  <groupId>com.example</groupId><artifactId>wallet</artifactId><version>1</version>
  <properties><java.version>25</java.version></properties>
  <dependencies>
    <dependency><groupId>invalid.treaty</groupId><artifactId>treaty-spring-boot-starter</artifactId><version>${treaty.version}</version></dependency>
    <dependency><groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-webmvc</artifactId></dependency>
    <dependency><groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-jdbc</artifactId></dependency>
    <dependency><groupId>org.mariadb.jdbc</groupId><artifactId>mariadb-java-client</artifactId></dependency>
  </dependencies>
  <build><plugins>
    <plugin><groupId>org.springframework.boot</groupId><artifactId>spring-boot-maven-plugin</artifactId></plugin>
  </plugins></build>
</project>
