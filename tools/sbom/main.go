// Command sbom lists the modules that Go programs were built from, as a CycloneDX
// document. Usage: sbom PROGRAM...
package main

import (
	"cmp"
	"debug/buildinfo"
	"encoding/json"
	"log"
	"net/url"
	"os"
	"slices"
	"strings"
)

type component struct {
	Ref     string `json:"bom-ref"`
	Type    string `json:"type"`
	Name    string `json:"name"`
	Version string `json:"version"`
	PURL    string `json:"purl"`
}

func newComponent(kind, name, version string) component {
	purl := "pkg:golang/" + name + "@" + url.QueryEscape(version)
	return component{purl, kind, name, version, purl}
}

type metadata struct {
	Component component `json:"component"`
}

type document struct {
	Format     string      `json:"bomFormat"`
	Spec       string      `json:"specVersion"`
	Version    int         `json:"version"`
	Metadata   metadata    `json:"metadata"`
	Components []component `json:"components"`
}

func main() {
	doc := document{Format: "CycloneDX", Spec: "1.6", Version: 1}
	for _, program := range os.Args[1:] {
		info, err := buildinfo.ReadFile(program)
		if err != nil {
			log.Fatal(err)
		}
		doc.Metadata.Component = newComponent("application", info.Main.Path, info.Main.Version)
		doc.Components = append(doc.Components,
			newComponent("library", "stdlib", strings.TrimPrefix(info.GoVersion, "go")))
		for _, module := range info.Deps {
			used := cmp.Or(module.Replace, module)
			doc.Components = append(doc.Components, newComponent("library", used.Path, used.Version))
		}
	}
	slices.SortFunc(doc.Components, func(a, b component) int { return cmp.Compare(a.PURL, b.PURL) })
	doc.Components = slices.Compact(doc.Components)
	out := json.NewEncoder(os.Stdout)
	out.SetIndent("", "  ")
	if err := out.Encode(doc); err != nil {
		log.Fatal(err)
	}
}
