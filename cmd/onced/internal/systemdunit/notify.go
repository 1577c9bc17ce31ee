package systemdunit

import (
	"net"
	"strings"
	"time"
)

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
	_, err = conn.Write([]byte("READY=1\nSTATUS=" + strings.ReplaceAll(status, "\n", " ")))
	return err
}
