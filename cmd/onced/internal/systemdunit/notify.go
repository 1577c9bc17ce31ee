package systemdunit

import (
	"fmt"
	"net"
	"strings"
	"time"
)

// RefusedFileStatus begins the status of a gateway that does not serve its present file. The reason follows.
const RefusedFileStatus = "serving an earlier file, because the present one is refused: "

// maxStatusChars keeps a message below the 4096 bytes above which systemd drops it.
const maxStatusChars = 900

// NotifyReady says to systemd that the start of a unit of Type=notify is complete, as sd_notify(3) does.
// socket is the value of NOTIFY_SOCKET; without one, nothing is sent. systemctl status shows status.
func NotifyReady(socket, status string) error {
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	defer conn.Close()

	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	_, err = fmt.Fprintf(conn, "READY=1\nSTATUS=%.*s", maxStatusChars, strings.ToValidUTF8(strings.ReplaceAll(status, "\n", " "), "?"))
	return err
}
