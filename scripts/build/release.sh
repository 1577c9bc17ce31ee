#!/usr/bin/env bash
# Creates the files of a release: for each platform an archive with onced, onced-chaos,
# the manual and the files for operators, and the list of their modules (CycloneDX); the
# container image as an OCI archive; and the checksums of all. It builds the last commit,
# without later changes. The result depends only on the commit, not on the folder. The
# default version is that of the source. With it come the Helm chart, the packages for
# Python and npm if pip and npm are there, and Java's jars and poms if Maven is.
# Usage: scripts/build/release.sh [v1.2.3 [OS/ARCH]...]     OUT is the folder for the files
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

if ! git ls-files --error-unmatch scripts/build/release.sh >/dev/null 2>&1; then
	echo "release: it is built from the last commit: run this in a clone of onced" >&2
	exit 1
fi
current=$(git show HEAD:internal/build/info.go | sed -n 's/^const Release = "\(.*\)"$/\1/p')
[ $# -gt 0 ] || set -- "$current"
version=$1
if ! [[ $version =~ ^v[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?$ ]]; then
	echo "release: \"$version\" is not a version; run: make release VERSION=v1.2.3" >&2
	exit 2
fi
shift
[ $# -gt 0 ] || set -- linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
tagged=$(git rev-parse --quiet --verify "refs/tags/$version^{commit}" || git rev-parse HEAD)
if [ "$tagged" != "$(git rev-parse HEAD)" ]; then
	echo "release: $version is another commit than this one; run: git checkout $version" >&2
	exit 1
fi

out=${OUT:-bin/release}
mkdir -p "$out"
rm -f "$out"/onced_* "$out"/onced-[0-9]*.{whl,tgz} "$out"/onced-*.{jar,pom}
out=$(cd "$out" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

. scripts/build/go-env.sh
GOFLAGS="$onced_go_flags -buildvcs=true" # none of this machine
go build -o "$work/sbom" ./tools/sbom

# The Go tool takes the version from the tag, and adds the commit if nothing has
# changed.
git clone --quiet --no-tags . "$work/source"
cd "$work/source"
git update-ref "refs/tags/$version" HEAD
for_operators=(
	LICENSE README.md CHANGELOG.md docs deploy/chart deploy/examples deploy/rollout.sh deploy/kubernetes deploy/systemd
	deploy/monitoring/{alerts.yaml,dashboard.json,prometheus.yml}
	clients/{README,RULES,TUNING}.md conformance/RULES.md gateway/TUNING.md
	clients/{python,typescript}/README.md 'clients/java/*.md' clients/recipes examples
)
in_image=()
for platform; do
	name=onced_${version#v}_${platform/\//_}
	GOOS=${platform%/*} GOARCH=${platform#*/} go build -ldflags "-s -w" -o "$work/$name/" ./cmd/onced ./cmd/onced-chaos
	"$work/sbom" "$work/$name"/* >"$out/$name.sbom.json"
	scripts/build/notices.sh "$work/$name"/* >"$work/$name/THIRD-PARTY.txt"
	git -c tar.umask=022 archive --output "$out/$name.tar.gz" \
		--add-file "$work/$name/onced" --add-file "$work/$name/onced-chaos" --add-file "$work/$name/THIRD-PARTY.txt" HEAD "${for_operators[@]}"
	if [ "${platform%/*}" = linux ]; then
		cp LICENSE "$work/$name/"
		in_image+=("$work/$name/onced")
	fi
done
if [ ${#in_image[@]} -gt 0 ]; then
	go run -C deploy ./image -name "onced:${version#v}" -archive "$out/onced_${version#v}_image.tar" "${in_image[@]}"
fi

python_and_npm() {
	if ! python3 -m pip --version >/dev/null 2>&1 || ! command -v npm >/dev/null; then
		echo "release: no packages for Python and npm, because pip or npm is missing" >&2
		return
	fi
	SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) python3 -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir "$out" ./clients/python
	npm pack --loglevel error --pack-destination "$out" ./clients/typescript >/dev/null
}

jars() {
	if ! command -v mvn >/dev/null; then
		echo "release: no packages for Java, because Maven is missing" >&2
		return
	fi
	mvn -B -q -f clients/java package -Dmaven.test.skip >&2
	cp clients/java/pom.xml "$out/onced-parent-${version#v}.pom"
	for name in onced onced-spring; do
		cp "clients/java/$name/pom.xml" "$out/$name-${version#v}.pom"
		cp "clients/java/$name/target/$name-${version#v}"{,-sources}.jar "$out"
	done
}

if [ "$version" = "$current" ]; then
	git -C deploy/chart -c tar.umask=022 archive --prefix onced/ --output "$out/onced_${version#v}_chart.tgz" HEAD
	(
		umask 022
		chmod -R u=rwX,go=rX clients LICENSE
		python_and_npm
		jars
	)
else
	echo "release: no chart and no packages of the clients, because their version is $current" >&2
fi
cd "$out"
shopt -s nullglob
sha256sum onced_* onced-[0-9]*.{whl,tgz} onced-*.{jar,pom} >checksums.txt
ls -l
