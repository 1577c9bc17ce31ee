//go:build !linux

package main

func fileSystem(string) (string, error) { return "file system not known", nil }
