package cluster

import "time"

const oneDay = 24 * time.Hour
