#!/usr/bin/env bash
# A service with Logback and one with Log4j 2, with the jar in the local repository.
. "$(dirname "$0")/person"

jar=$(echo "$packages"/logdrive-*[0-9].jar)
repository=$work/repository
mvn -q install:install-file -Dfile="$jar" -DpomFile="${jar%.jar}.pom" -DlocalRepositoryPath="$repository"

# A project $1 that logs by $2 (Maven's coordinates) through slf4j; its configuration is standard
# input.
service() {
    mkdir -p "$1/src/main/java" "$1/src/main/resources"
    cat >"$1/src/main/resources/$1.xml"
    cat >"$1/src/main/java/Service.java" <<'JAVA'
import org.slf4j.LoggerFactory;

public class Service {
  public static void main(String[] arguments) {
    LoggerFactory.getLogger("shop").info("user {} bought {}", "ada", "a hat");
  }
}
JAVA
    cat >"$1/pom.xml" <<POM
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>shop</groupId><artifactId>$1</artifactId><version>1</version>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>
  <repositories><repository><id>packages</id><url>file://$repository</url></repository></repositories>
  <dependencies>
    <dependency><groupId>io.logdrive</groupId><artifactId>logdrive</artifactId><version>0.3.0</version></dependency>
    <dependency><groupId>${2%%:*}</groupId><artifactId>$(cut -d: -f2 <<<"$2")</artifactId><version>${2##*:}</version></dependency>
  </dependencies>
</project>
POM
    mvn -q -f "$1/pom.xml" compile dependency:copy-dependencies
    java -cp "$1/target/classes:$1/target/dependency/*" Service
}

service logback ch.qos.logback:logback-classic:1.6.10 <<XML
<configuration>
  <appender name="logs" class="io.logdrive.logback.LogdriveAppender"><url>receivers://$address/shop</url></appender>
  <root level="INFO"><appender-ref ref="logs"/></root>
</configuration>
XML
service log4j2 org.apache.logging.log4j:log4j-slf4j2-impl:2.26.1 <<XML
<Configuration>
  <Appenders><Logdrive name="logs" url="receivers://$address/shop"/></Appenders>
  <Loggers><Root level="INFO"><AppenderRef ref="logs"/></Root></Loggers>
</Configuration>
XML
[ "$(logdrive cat received | sort | uniq -c | xargs)" = '2 user ada bought a hat' ]
logdrive verify received
