//go:build long

package nodetest

const isLong = true
