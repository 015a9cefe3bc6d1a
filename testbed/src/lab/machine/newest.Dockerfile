# Follows the steps of Dockerfile, and takes Debian's unstable branch from the same mirror.
RUN echo "deb $(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Release: trixie' | head -n 1) sid main" \
    >/etc/apt/sources.list.d/sid.list \
 && apt-get update -o Acquire::Check-Valid-Until=false \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
    containerd/sid docker.io/sid docker-cli/sid runc/sid \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
ENV IMAGE_STORE=containerd
