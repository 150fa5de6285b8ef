# Publishes a release when a tag like v0.1.0 is pushed: docs/releasing.md. Started by hand, it builds and tests everything, and publishes nothing.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  workflow_dispatch:

permissions:
  contents: read

concurrency: release

defaults:
  run:
    # This turns on pipefail.
    shell: bash

env:
  # The tag v0.1.0 is the version 0.1.0.
  TAG: ${{ github.ref_name }}

jobs:
  version:
    runs-on: ubuntu-24.04
    outputs:
      image: ${{ steps.names.outputs.image }}
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - id: names
        run: echo "image=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"
      - if: github.event_name == 'push'
        env:
          IMAGE: ${{ steps.names.outputs.image }}
        run: scripts/check-release "$TAG" "$IMAGE"

  test:
    needs: version
    uses: ./.github/workflows/test.yml

  macos-program:
    needs: version
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - run: rustup toolchain install 1.100.1 --profile minimal && rustup default 1.100.1
      - run: scripts/release-macos
      - uses: actions/upload-artifact@v5
        with: { name: macos-program, path: target/aarch64-apple-darwin/dist/ottla, if-no-files-found: error }

  packages:
    needs: macos-program
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - run: sudo apt-get -qq update && sudo apt-get -qq install -y gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user-static kcat
      - run: rustup toolchain install 1.100.1 --profile minimal && rustup default 1.100.1
      - uses: actions/download-artifact@v6
        with: { name: macos-program, path: target/macos }
      - run: scripts/release --macos target/macos/ottla
      # One of the tests needs a user namespace, which Ubuntu restricts.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: >-
          compat/python -m pytest compat/tests/test_packages.py --all -k 'release or curl'
          --packages=target/packages --ottla=target/x86_64-unknown-linux-gnu/dist/ottla
      - uses: actions/upload-artifact@v5
        with: { name: packages, path: target/packages, if-no-files-found: error }

  macos:
    needs: packages
    runs-on: macos-15
    timeout-minutes: 20
    steps:
      - uses: actions/download-artifact@v6
        with: { name: packages }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - name: Unpack the archive, and write and read a record
        run: |
          mkdir archive && cd archive
          tar -xzf ../ottla-*-"$(uname -s)-$(uname -m)".tar.gz --strip-components 1
          ./ottla --memory &
          echo first | ./kafka-console-producer.sh --bootstrap-server localhost:9092 --topic orders
          ./kafka-console-consumer.sh --bootstrap-server localhost:9092 --topic orders --from-beginning --max-messages 1 --timeout-ms 30000 | grep -x first
          kill $!
      - name: Start and clear a broker with each package for tests
        run: |
          python3 -m venv venv && venv/bin/pip install --no-index --find-links . ottla
          venv/bin/python -c 'import ottla; ottla.Broker(topics=["orders"]).clear()'
          npm install --prefix . --save-optional ./ottla-*-*.tgz
          npm install --prefix . --save-dev ./ottla-[0-9]*.tgz
          node --eval 'require("ottla").start({ topics: ["orders"] }).then(broker => broker.clear())'
          echo 'class Start { public static void main(String[] args) { try (var broker = ottla.junit.OttlaBroker.start()) { broker.clear(); } } }' >Start.java
          java --class-path ottla-junit-*.jar Start.java

  action:
    needs: packages
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/download-artifact@v6
        with: { name: packages, path: target/packages }
      - uses: ./
        with:
          download-url: file://${{ github.workspace }}/target/packages
      - run: |
          echo first | kafka-console-producer.sh --bootstrap-server "$KAFKA_BOOTSTRAP_SERVERS" --topic orders
          kafka-console-consumer.sh --bootstrap-server localhost:9092 --topic orders --from-beginning --max-messages 1 --timeout-ms 30000 | grep -x first

  # Each machine type builds its own images, because the compiler would take hours in an emulator.
  images:
    needs: version
    strategy:
      matrix:
        include:
          - { machine: amd64, runner: ubuntu-24.04 }
          - { machine: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      MACHINE: ${{ matrix.machine }}
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - run: |
          for target in apache confluent bitnami redpanda; do
            docker build --target "$target" --tag "ottla-built:$target-$MACHINE" \
              --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
              --label "org.opencontainers.image.revision=$GITHUB_SHA" --label org.opencontainers.image.licenses=Apache-2.0 .
          done
      - name: Start the image, and create a topic
        run: |
          docker run --detach --name broker "ottla-built:apache-$MACHINE"
          docker exec broker kafka-topics.sh --bootstrap-server localhost:9092 --create --topic orders
      - run: docker save --output "images-$MACHINE.tar" ottla-built
      - uses: actions/upload-artifact@v5
        with:
          name: images-${{ matrix.machine }}
          path: images-*.tar

  publish-images:
    if: github.event_name == 'push'
    needs: [version, test, action, images, macos]
    runs-on: ubuntu-24.04
    permissions: { contents: read, packages: write, id-token: write, attestations: write }
    strategy:
      matrix:
        # `replaces` is the tag of the original image. Test modules read from the tag how to start the broker.
        include:
          - { target: apache, suffix: "", replaces: 4.3.1 }
          - { target: confluent, suffix: -confluent, replaces: 8.2.0 }
          - { target: bitnami, suffix: -bitnami, replaces: "4.0" }
          - { target: redpanda, suffix: -redpanda, replaces: v25.1.1 }
    env:
      IMAGE: ${{ needs.version.outputs.image }}${{ matrix.suffix }}
      TARGET: ${{ matrix.target }}
      REPLACES: ${{ matrix.replaces }}
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/download-artifact@v6
        with: { pattern: images-*, merge-multiple: true }
      - env:
          TOKEN: ${{ github.token }}
        run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      - id: push
        run: |
          version=${TAG#v}
          for machine in amd64 arm64; do
            docker load --input "images-$machine.tar"
            docker tag "ottla-built:$TARGET-$machine" "$IMAGE:$version-$machine"
            docker push "$IMAGE:$version-$machine"
          done
          tags=("$version" "$REPLACES-ottla-$version")
          is_newest=$(scripts/is-newest "$TAG")
          if $is_newest; then tags+=("$REPLACES" latest); fi
          docker buildx imagetools create "${tags[@]/#/--tag=$IMAGE:}" "$IMAGE:$version-"{amd64,arm64}
          digest=$(docker buildx imagetools inspect "$IMAGE:$version" --format '{{json .Manifest}}' | jq -r .digest)
          echo "digest=$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true

  publish-chart:
    needs: publish-images
    runs-on: ubuntu-24.04
    permissions: { contents: read, packages: write }
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      # The chart has the name of the image, so it needs a folder of its own in the registry.
      - env:
          TOKEN: ${{ github.token }}
        run: |
          helm package packages/helm
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm push "ottla-${TAG#v}.tgz" "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"

  publish-files:
    needs: publish-chart
    runs-on: ubuntu-24.04
    permissions: { contents: write, id-token: write, attestations: write }
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v6
        with: { name: packages, path: target/packages }
      - uses: actions/attest-build-provenance@v3
        with: { subject-path: target/packages/* }
      - env:
          GH_TOKEN: ${{ github.token }}
        run: |
          # The changelog's links are relative to the repository.
          scripts/check-release "$TAG" | sed "s,](docs/,]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$TAG/docs/,g" >target/notes.md
          # The release may exist already, from an earlier attempt or because it was made on GitHub's page.
          gh release view "$TAG" >/dev/null || gh release create "$TAG" --draft --verify-tag --title "Ottla ${TAG#v}" --notes-file target/notes.md
          gh release upload "$TAG" --clobber target/packages/*
          is_newest=$(scripts/is-newest "$TAG")
          gh release edit "$TAG" --draft=false --latest="$is_newest"
      - name: Move the action's tag, such as v0, to the newest release of its major version
        run: |
          is_newest=$(scripts/is-newest "$TAG" "${TAG%%.*}.")
          if $is_newest; then git push --force origin "HEAD:refs/tags/${TAG%%.*}"; fi

  pypi:
    needs: publish-files
    runs-on: ubuntu-24.04
    environment: release
    permissions: { id-token: write }
    steps:
      - uses: actions/download-artifact@v6
        with: { name: packages }
      - run: mkdir dist && mv ./*.whl dist/
      - uses: pypa/gh-action-pypi-publish@release/v1
        with: { skip-existing: true }

  npm:
    needs: publish-files
    runs-on: ubuntu-24.04
    environment: release
    permissions: { contents: read, id-token: write }
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/download-artifact@v6
        with: { name: packages }
      - uses: actions/setup-node@v5
        with: { node-version: 26, registry-url: "https://registry.npmjs.org" }
      - env:
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}
        run: |
          # npm gives each version a tag, so a patch of an old version gets one like release-v0.1.
          is_newest=$(scripts/is-newest "$TAG")
          if $is_newest; then tag=latest; else tag=release-${TAG%.*}; fi
          # `ottla` is the last, so that its programs are there when it appears. A second attempt skips what is done.
          version=${TAG#v}
          for name in ottla-{linux-x64,linux-arm64,darwin-arm64} ottla; do
            [[ $(npm view "$name@$version" version 2>/dev/null) == "$version" ]] ||
              npm publish --provenance --access public --tag "$tag" "./$name-$version.tgz"
          done

  maven:
    needs: publish-files
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/download-artifact@v6
        with: { name: packages, path: target/packages }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - env:
          GPG_PRIVATE_KEY: ${{ secrets.GPG_PRIVATE_KEY }}
          GPG_PASSPHRASE: ${{ secrets.GPG_PASSPHRASE }}
        run: |
          gpg --batch --import <<<"$GPG_PRIVATE_KEY"
          packages/java/bundle target/packages target/bundle.zip
      - env:
          LOGIN: ${{ secrets.MAVEN_USERNAME }}:${{ secrets.MAVEN_PASSWORD }}
        run: |
          central() { curl --fail-with-body --silent --show-error --request POST --header "Authorization: Bearer $(printf %s "$LOGIN" | base64 -w 0)" "$@"; }
          api=https://central.sonatype.com/api/v1/publisher
          id=$(central --form bundle=@target/bundle.zip "$api/upload?publishingType=AUTOMATIC&name=ottla-junit-$TAG")
          # Maven Central validates the upload later, so its verdict has to be awaited.
          for _ in {1..120}; do
            status=$(central "$api/status?id=$id")
            case $(jq -r .deploymentState <<<"$status") in
              PUBLISHING | PUBLISHED) exit 0 ;;
              FAILED) break ;;
            esac
            sleep 10
          done
          echo "$status" && exit 1
