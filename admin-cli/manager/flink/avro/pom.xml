<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>millrace</groupId>
  <artifactId>flink-avro-format</artifactId>
  <version>1</version>
  <description>The format avro for SQL. After a change, run tools/lock-jars.py on this file.</description>
  <dependencies>
    <dependency>
      <groupId>org.apache.flink</groupId>
      <artifactId>flink-sql-avro</artifactId>
      <version>2.2.1</version>
      <exclusions>
        <!-- The jar contains what it needs. -->
        <exclusion>
          <groupId>*</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>
</project>
