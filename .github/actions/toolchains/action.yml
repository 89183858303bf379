name: Toolchains
description: Installs Java, Maven, Python, GCC and CMake in a Debian container that has Debian's Maven.
runs:
  using: composite
  steps:
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - name: Install Maven 3.10 with Debian's older Maven
      shell: bash
      run: |
        mvn --batch-mode --quiet org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
          -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory=/opt
        tar --extract --file /opt/apache-maven-3.10.3-bin.tar.gz --directory /opt
        echo /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - name: Install Python
      shell: bash
      run: |
        micromamba create --yes --quiet --prefix /opt/python --override-channels --channel conda-forge \
          "python=$(cat .python-version)" pip
        echo /opt/python/bin >>"$GITHUB_PATH"
    - run: .github/install-c-tools
      shell: bash
