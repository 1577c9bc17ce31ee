package peers

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
)

// DocumentsPart measures the processor time for large JSON documents. It has no peers, and needs --against.
const DocumentsPart = "documents"

const (
	document48kB         workload = "48 kB"
	document100kB        workload = "100 kB"
	document1MB          workload = "1 MB"
	document1MBOneEscape workload = "1 MB with one escape"
)

var documentsPlan = plan{
	{DocumentsPart, 4, []systemWork{{namePython, document48kB}, {nameFastAPI, document48kB}}},
	{DocumentsPart, 4, []systemWork{{nameTypeScript, document48kB}, {nameExpress, document100kB}}},
	{DocumentsPart, 4, []systemWork{{nameGateway, document1MBOneEscape}, {nameGateway, document1MB}}},
}

var documents = sync.OnceValue(func() map[workload]string {
	return map[workload]string{
		document48kB:         generateOrder(48_000, variedOrderLine),
		document100kB:        generateOrder(100_000, variedOrderLine),
		document1MB:          generateOrder(1_000_000, variedOrderLine),
		document1MBOneEscape: generateOrder(1_000_000, plainOrderLine),
	}
})

// document returns the JSON that each call of the workload sends, or "" if the workload has none.
func (w workload) document() string { return documents()[w] }

// generateOrder returns an order of about size bytes, the same in each run. Only its lines vary the spelling of JSON,
// except for one escape.
func generateOrder(size int, line func(*rand.Rand) string) string {
	r := rand.New(rand.NewPCG(1, 1))
	var b strings.Builder
	b.WriteString(`{"customer":"J\u00fcrgen","lines":[` + line(r))
	for b.Len() < size {
		b.WriteString("," + line(r))
	}
	return b.String() + `],"currency":"EUR"}`
}

func plainOrderLine(r *rand.Rand) string {
	return fmt.Sprintf(`{"sku":"SKU-%06d","title":"Item %d of the catalogue","quantity":%d,"price":%d.%02d,"tags":["new","sale"]}`,
		r.IntN(1e6), r.IntN(1e4), 1+r.IntN(9), r.IntN(500), 1+r.IntN(99))
}

// variedOrderLine is indented, and has what the JSON libraries of several languages write.
func variedOrderLine(r *rand.Rand) string {
	titles := []string{`Desk lamp`, `Gr\u00fcner Tee`, `Crème brûlée`, `抹茶 \ud83c\udf75`, `12\" pizza\nwith olives`}
	return fmt.Sprintf(`
  {
    "id": %d,
    "title": "%s",
    "url": "https:\/\/shop.example\/items\/%d",
    "quantity": %d,
    "price": %d.%02d,
    "tax": {"rate": 0.19, "amount": %v, "included": true},
    "größe": {"width": %d.0, "tolerance": %.1e},
    "tags": ["new", "sale"],
    "note": null
  }`, r.Int64(), titles[r.IntN(len(titles))], r.IntN(1e6), 1+r.IntN(9), r.IntN(500), r.IntN(100),
		0.19*float64(r.IntN(50_000))/100, r.IntN(200), r.Float64()/1e4)
}
