// Package reseed makes a new cluster of one node from a backup, an archive, or the disk of a survivor.
// Commands use it while no node runs on the data: start at Seeder.FromBackup or Seeder.FromSurvivor.
//
// It touches only the data directory, and builds the new data in a draft beside the old. It opens no
// connection to a node. Its only lock is that of the data directory, and its only goroutine works on the
// store while the caller waits, so that damage can end the call.
package reseed
