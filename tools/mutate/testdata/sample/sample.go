// Package sample has code with strong, weak and broken tests.
package sample

func affordable(price, balance int) bool { return price <= balance }

func mayPay(known, blocked bool) bool { return known && !blocked }

func first(list []int) int {
	if len(list) == 0 {
		return 0
	}
	return list[0]
}

func finish(done chan struct{}) { close(done) }

func count(n *int) { *n++ }
