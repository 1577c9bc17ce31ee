package main

import (
	"context"
	"os"

	"github.com/chromedp/chromedp"
)

// startBrowser starts a headless Chromium. stop ends it.
func startBrowser() (ctx context.Context, stop func()) {
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"),
		chromedp.Flag("ignore-certificate-errors", true), // the CA of a new cluster is not trusted
		chromedp.Flag("renderer-process-limit", "2"),     // starting a process takes longer than drawing a page
	)
	if os.Getuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	allocator, end := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, cancel := chromedp.NewContext(allocator)
	return ctx, func() { cancel(); end() }
}
