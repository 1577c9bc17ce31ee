package main

import (
	"context"
	"fmt"

	"github.com/onced/onced/internal/docblock"
)

const partSteady = "steady"

// steady measures a cluster that removes as many records as it adds, against a young one.
func steady(ctx context.Context, o options) (_ []target, err error) {
	args := []string{"-steady", "2000000"}
	if o.quick {
		args = []string{"-steady", "100000", "-quick"}
	}
	var r struct {
		Table  string
		Ratios []float64
	}
	if err := scale(ctx, o, &r, args...); err != nil {
		return nil, err
	}
	fmt.Println(r.Table)
	if o.document != "" {
		err = docblock.Bench.Write(o.document, partSteady, r.Table)
	}
	return []target{{"`client.Do` a second in the steady state, against a young cluster", atLeast(0.7, 0.85), r.Ratios, true}}, err
}
