//go:build long

package e2e

import (
	"fmt"
	"testing"
)

func TestNodeRecoversFromFullDisksOfManySizes(t *testing.T) {
	for _, megabytes := range []int{300, 460, 700} {
		t.Run(fmt.Sprint(megabytes, " MB that expire"), func(t *testing.T) { checkFullDiskAndRecovery(t, megabytes, true) })
	}
	for _, megabytes := range []int{460, 1500, 4000} {
		t.Run(fmt.Sprint(megabytes, " MB that are deleted"), func(t *testing.T) { checkFullDiskAndRecovery(t, megabytes, false) })
	}
}
