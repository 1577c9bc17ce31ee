//go:build linux && long

package hosts

import "testing"

func TestInstallKeepsAWorkingGatewayUp(t *testing.T) {
	s := newSiteWithFolders(t, "")
	s.installNodesAndBootstrap(1, 2, 3)
	s.asAdmin(`echo "lineage = '$(curl -si --cacert $ONCED_CA_FILE -H "Authorization: Bearer $ONCED_TOKEN" \
		https://10.0.0.1:4747/v1/namespaces | grep -i ^onced-lineage: | grep -oE '[0-9a-f]{32}')'" >>shop/gateway.toml
		printf '[[routes]]\npath = "/tips"\nmethods = []\n[[routes]]\npath = "/*"\n' >>shop/gateway.toml`)
	s.installGatewayUnderLoad()
	h := s.gateway

	const (
		listFiles      = "find /usr/local/bin /etc/onced-gateway -type f -exec cksum {} + | sort -k 3"
		wrongEndpoints = "sed -i s/:4747/:4749/g "
	)
	wantFormerFiles := func(script string, printed ...string) {
		t.Helper()
		before := h.asRoot(listFiles)
		s.copyFolder("shop", h)
		out := h.asRoot(script + " || echo exit code $?; curl -f 127.0.0.1:4781/readyz")
		s.wantContains(out, append(printed, "has its former files again", "exit code 3")...)
		if after := h.asRoot(listFiles); after != before {
			t.Fatalf("after %s, the host has:\n%s\nwant:\n%s", script, after, before)
		}
	}

	process := h.asRoot(listProcesses)
	s.do("a route that the cluster refuses", func() {
		wantFormerFiles(`echo 'probe = "/by-key/{key}"' >>slip/gateway.toml; ./onced install slip`)
	})
	s.do("a new token, and a route that needs it", func() {
		s.asAdmin(`onced ns set tips; onced token create both --role write -n shop,tips -o json | jq -r .secret >shop/secrets/shop.token
			sed -i 's/^methods.*/namespace = "tips"/' shop/gateway.toml`)
		s.copyFolder("shop", h)
		s.wantContains(h.asRoot("cp slip/gateway.toml slip/gateway.toml~; chmod 700 onced; ./onced install slip; [ ! -e "+gatewayFile+"~ ]"), "reload onced-gateway")
	})
	if now := h.asRoot(listProcesses); now != process {
		t.Fatalf("the gateway has restarted: %s, want %s", now, process)
	}

	s.do("a port that it may not open", func() {
		wantFormerFiles("sed -i s/:4780/:80/ slip/gateway.toml; ./onced install slip", "cannot be listened on")
	})
	s.do("wrong endpoints, a new binary, and a run that is killed", func() {
		wantFormerFiles(wrongEndpoints + `slip/gateway.toml; cp onced next; echo >>next; ./next install slip >printed &
			until grep -q 'wait until' printed; do kill -0 $!; sleep 0.1; done; kill -KILL $!; wait $! || true
			./next install slip`)
	})
	s.do("an upgrade beside an edit that was never served", func() {
		out := h.asRoot(wrongEndpoints + gatewayFile + "; ./next install || echo exit code $?; grep :4749 " + gatewayFile + ".failed; curl -f 127.0.0.1:4781/readyz")
		s.wantContains(out, "exit code 3", "has its former files again")
	})
	s.do("a drained node", func() {
		s.asAdmin("onced node drain n2")
		s.nodes[1].asRoot("echo >>onced; timeout 120 ./onced install")
		s.asAdmin("onced node drain n2 --undo")
	})
}
