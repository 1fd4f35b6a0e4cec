name: Publish

# Pushes the Kubernetes agent's image and chart to the registry that the server's
# Helm command uses by default, once a maintainer has published the draft release.
on:
  release:
    types: [published]

permissions:
  contents: read
  packages: write

jobs:
  kube-agent:
    name: Push the Kubernetes agent
    runs-on: ubuntu-24.04 # includes Helm and skopeo
    timeout-minutes: 15
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - name: Download and verify the files
        run: |
          gh release download "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" \
            --pattern 'beckon-kube-agent*' --pattern SHA256SUMS
          sha256sum --check --ignore-missing SHA256SUMS
      - name: Log in to the registry
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      - name: Push the image and the chart
        run: |
          version=${GITHUB_REF_NAME#v} registry=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}
          skopeo copy --all "oci-archive:beckon-kube-agent_$version.oci.tar" \
            "docker://$registry/beckon-kube-agent:${version/+/_}"
          helm push "beckon-kube-agent-$version.tgz" "oci://$registry/charts"
