# Builds and tests wheel, images and chart. For a tag it then publishes them (docs/understand/releases.md).
name: Release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        id: version
        run: |
          version=$(python3 -c 'import quorate; print(quorate.__version__)')
          if [[ $GITHUB_REF_TYPE == tag && $GITHUB_REF_NAME != "v$version" ]]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but quorate/__init__.py has the version $version."
            exit 1
          fi
          echo "version=$version" >>"$GITHUB_OUTPUT"

  ci:
    needs: version
    uses: ./.github/workflows/ci.yml

  nightly:
    needs: version
    uses: ./.github/workflows/nightly.yml

  build:
    needs: version
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    env:
      IMAGE: quorate:${{ needs.version.outputs.version }}
      ARCHIVE: quorate-image-${{ needs.version.outputs.version }}-${{ matrix.architecture }}.tar.gz
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.12"
      - name: Build wheel, source distribution and image, and run a cluster from each
        run: make packages PYTHON=python ENGINE=docker
      - name: Run the image as `quorate local`
        run: make examples EXAMPLES_ARGS="--image $IMAGE --only plain compose"
      - name: Save the image
        run: docker save "$IMAGE" | gzip >"$ARCHIVE"
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.architecture }}
          path: ${{ env.ARCHIVE }}
          if-no-files-found: error
      - if: matrix.architecture == 'amd64'  # the wheel is the same everywhere
        uses: actions/upload-artifact@v6
        with:
          name: python
          path: dist/
          if-no-files-found: error

  wheel:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-latest, windows-latest]
        python: ["3.11", "3.12", "3.13", "3.14", "3.15"]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          sparse-checkout: docs/examples/box_office
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
          allow-prereleases: true
      - uses: actions/download-artifact@v7
        with:
          name: python
          path: dist
      - name: Install the wheel
        run: python -m pip install --prefer-binary dist/*.whl boto3 pytest
      - name: Run an application's tests on `quorate local`
        working-directory: docs/examples/box_office
        run: python -m pytest

  chart:
    needs: [version, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # A chart's version is SemVer, which spells 1.0.0rc1 as 1.0.0-rc.1. So its file is not named by $VERSION.
      - name: Package the chart
        id: package
        run: |
          helm package deploy/helm/quorate --destination chart
          helm lint --strict chart/quorate-*.tgz --set s3.backupStore=none
      - uses: actions/download-artifact@v7
        with:
          name: image-amd64
      - name: Start a Kubernetes with three zones
        run: |
          kind create cluster --wait 5m --config - <<END
          kind: Cluster
          apiVersion: kind.x-k8s.io/v1alpha4
          nodes:
            - role: control-plane
            - {role: worker, labels: {topology.kubernetes.io/zone: zone-a}}
            - {role: worker, labels: {topology.kubernetes.io/zone: zone-b}}
            - {role: worker, labels: {topology.kubernetes.io/zone: zone-c}}
          END
          docker load --input "quorate-image-$VERSION-amd64.tar.gz"
          kind load docker-image "quorate:$VERSION"
      - name: Install the chart
        run: |
          helm install quorate chart/quorate-*.tgz --namespace quorate --create-namespace --wait --timeout 10m \
            --set s3.backupStore=none
          kubectl --namespace quorate exec deploy/admin -- quorate wait
      - uses: actions/upload-artifact@v6
        with:
          name: chart
          path: chart/
          if-no-files-found: error

  # Only the last three jobs may write. They check nothing out, and upload what the jobs above have tested.
  release:
    if: github.ref_type == 'tag'
    needs: [ci, nightly, build, wheel, chart]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          path: files
          merge-multiple: true
      - name: Publish the release
        id: publish
        working-directory: files
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum quorate* >SHA256SUMS
          is_prerelease=false
          if [[ $GITHUB_REF_NAME =~ (a|b|rc)[0-9]+$ ]]; then is_prerelease=true; fi
          gh release create "$GITHUB_REF_NAME" ./* --verify-tag --title "Quorate ${GITHUB_REF_NAME#v}" \
            --prerelease="$is_prerelease" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)."

  registry:
    if: vars.REGISTRY != ''
    needs: [version, release]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      packages: write
    env:
      REGISTRY: ${{ vars.REGISTRY }}
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - name: Log in
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          echo "OWNER=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}" >>"$GITHUB_ENV"
      - name: Push the image for both architectures
        run: |
          for architecture in amd64 arm64; do
            docker load --input "quorate-image-$VERSION-$architecture.tar.gz"
            docker tag "quorate:$VERSION" "$OWNER/quorate:$VERSION-$architecture"
            docker push "$OWNER/quorate:$VERSION-$architecture"
          done
          docker buildx imagetools create --tag "$OWNER/quorate:$VERSION" "$OWNER/quorate:$VERSION"-{amd64,arm64}
      - name: Push the chart, with that image as its default
        run: |
          tar -xzf quorate-*.tgz
          yq --inplace '.image.repository = strenv(OWNER) + "/quorate"' quorate/values.yaml
          helm package quorate
          helm push quorate-*.tgz "oci://$OWNER/charts"

  # PyPI trusts this workflow by its name and its environment, so no token is stored anywhere.
  pypi:
    if: vars.PYPI == 'true'
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: python
          path: dist
      - uses: pypa/gh-action-pypi-publish@release/v1
