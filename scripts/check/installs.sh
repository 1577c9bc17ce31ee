#!/usr/bin/env bash
# Installs the last commit outside the checkout, in each way that users can. Each
# installation must have the licence, and must run a guarded call once when asked twice.
# The files of scripts/build/release.sh must report the newest version of the changelog.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
scripts/check/java.sh with true
. test/compat/lib.sh

module=github.com/onced/onced
url=file://$work/onced.git
commit=$(git rev-parse HEAD)
git clone --quiet --bare . "$work/onced.git"
git -C "$work/onced.git" update-ref refs/heads/main "$commit"
git -C "$work/onced.git" symbolic-ref HEAD refs/heads/main
git clone --quiet --no-tags "$url" "$work/clone"
version=$(cd "$work/clone" && sed -n 's/^## \[\([0-9.]*\)\].*/\1/p' CHANGELOG.md | head -n 1)
python3 -m venv "$work/pip"
unset PYTHONPATH NODE_PATH CLASSPATH
export PIP_DISABLE_PIP_VERSION_CHECK=1 npm_config_audit=false npm_config_fund=false npm_config_update_notifier=false

# once COMMAND...: the command guards $KEY. Its work prints "ran", and the result is
# "charged".
once() {
	export KEY=install-${PWD##*.}
	{ "$@" && "$@"; } >said
	printf '%s\n' ran charged charged | diff - said
}

licensed() {
	local file
	file=$(find "$@" -name LICENSE -print -quit)
	cmp "$root/LICENSE" "${file:?the package has no LICENSE}"
}

charge_by_exec() {
	: >effects
	"$1" exec --key "$KEY" -- sh -c 'echo ran >effects; echo charged' >result
	cat effects result
}

archive() {
	licensed "$work/archive"
	"$work/archive/onced" version | grep -F "onced v$version ("
	once charge_by_exec "$work/archive/onced"
}

# from_git COMMAND...: Git fetches the repository from our URL, and from no network.
from_git() {
	GIT_ALLOW_PROTOCOL=file GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.$url.insteadOf" GIT_CONFIG_VALUE_0=https://$module "$@"
}

go_from_git() { GOPRIVATE=github.com/onced from_git go "$@"; }

go_binary() {
	GOBIN=$PWD go_from_git install "$module/cmd/onced@$commit"
	once charge_by_exec ./onced
}

go_client() {
	cp "$root/test/compat/testdata/charge.go" .
	go mod init shop
	go_from_git get "$module/client@$commit"
	licensed "$(go_from_git list -m -f '{{.Dir}}' $module)" -maxdepth 1
	go_from_git build
	once ./shop
}

pip_install() {
	python3 -m venv --without-pip env
	"$work/pip/bin/pip" --python env/bin/python install "$1"
	licensed env/lib/*/site-packages/onced-*.dist-info
	cp "$root/test/compat/testdata/charge.py" .
	once env/bin/python charge.py
}

wheel() {
	pip_install "$work/archive/onced-$version-py3-none-any.whl"
	env/bin/python -c 'import onced; print(onced.__version__)' | grep -x -F "$version"
}

npm_install() {
	echo '{"private": true}' >package.json
	npm install "$1"
	licensed node_modules/onced
	cp "$root/test/compat/testdata/charge.mjs" .
	once node charge.mjs
}

tarball() {
	npm_install "$work/archive/onced-$version.tgz"
	node -p 'require("onced").version' | grep -x -F "$version"
}

# The chart is the commit's, and each file has its checksum.
chart_and_checksums() {
	tar -xzf "$work/archive/onced_${version}_chart.tgz"
	diff -r onced "$work/clone/deploy/chart"
	cd "$work/files"
	sha256sum --check --strict --quiet checksums.txt
	diff <(cut -c 67- checksums.txt | sort) <(find . -type f ! -name checksums.txt | cut -c 3- | sort)
}

# of_java_page LANGUAGE N: prints the Nth such block under the heading Install.
of_java_page() { (cd "$work/clone" && scripts/check/example.sh 'clients/java/README.md#Install' "$@"); }

# maven_install N: runs the page's Nth block of commands, and builds a project with the page's
# dependency. Maven gets a repository of its own, which borrows what others have published.
maven_install() {
	local repository=$PWD/repository file
	mkdir -p "$repository"
	if [ -d ~/.m2/repository ]; then cp -Rs ~/.m2/repository/. "$repository"; fi
	rm -rf "$repository/io/github/onced"
	find "$repository" -type l ! -name '*.jar' ! -name '*.pom' -delete
	export MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dmaven.repo.local=$repository"
	of_java_page sh "$1" >install.sh
	(cd download && bash -e ../install.sh)
	rm -rf download

	for file in "$repository"/io/github/onced/{onced/"$version"/onced,onced-spring/"$version"/onced-spring}-"$version"{,-sources}.jar; do
		jar -x -f "$file" META-INF/LICENSE
		licensed META-INF
		rm -r META-INF
	done
	mkdir -p src/main/java
	cp "$root/test/compat/testdata/Charge.java" src/main/java
	of_java_page xml 1 >dependency.xml
	sed '/<dependencies>/r dependency.xml' "$root/test/compat/testdata/shop.xml" >pom.xml
	mvn -B -q compile dependency:build-classpath -Dmdep.outputFile=libraries
	once java -cp "target/classes:$(<libraries)" Charge "$version"
}

maven_from_git() {
	mkdir download
	from_git maven_install 1
}

jars() {
	cp -R "$work/files" download
	maven_install 2
}

OUT=$work/archive PATH=$work/pip/bin:$PATH "$work/clone/scripts/build/release.sh" "v$version" "$(go env GOOS)/$(go env GOARCH)" >/dev/null
cp -R "$work/archive" "$work/files"
tar -xzf "$work"/archive/*.tar.gz -C "$work/archive"
serve "$work/archive/onced"
check "release archive" archive
check "chart and checksums" chart_and_checksums
check "go install from git" go_binary
check "go get from git" go_client
check "wheel" wheel
check "pip from git" pip_install "git+$url#subdirectory=clients/python"
check "npm tarball" tarball
check "npm from git" npm_install "git+$url"
check "jars" jars
check "Maven from git" maven_from_git
exit "$failed"
