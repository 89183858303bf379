// .ci/java-frameworks appends the recipe of bindings/java/README.md.
plugins {
    application
    id("com.gradleup.shadow") version "9.6.1"
}

repositories { mavenCentral() }

dependencies {
    implementation(files("logdrive.jar"))
    implementation("org.apache.logging.log4j:log4j-core:2.26.1")
}

application { mainClass = "Main" }

