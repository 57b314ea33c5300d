// Package writer wraps an http.ResponseWriter without hiding its optional interfaces.
package writer

import (
	"bufio"
	"net"
	"net/http"
)

// UnwrapTo finds an optional interface of w, as http.ResponseController does.
func UnwrapTo[T any](w http.ResponseWriter) (T, bool) {
	found, ok := w.(T)
	if wrapper, wraps := w.(interface{ Unwrap() http.ResponseWriter }); wraps && !ok {
		return UnwrapTo[T](wrapper.Unwrap())
	}
	return found, ok
}

// Watched calls OnSuccess when a response starts with a status below 400. It holds nothing back.
type Watched struct {
	http.ResponseWriter
	OnSuccess func()
	started   bool
}

func (w *Watched) start(status int) {
	if w.started || status < http.StatusOK {
		return
	}
	if w.started = true; status < 400 {
		w.OnSuccess()
	}
}

func (w *Watched) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *Watched) WriteHeader(status int) {
	w.start(status)
	w.ResponseWriter.WriteHeader(status)
}

func (w *Watched) Write(p []byte) (int, error) {
	w.start(http.StatusOK)
	return w.ResponseWriter.Write(p)
}

func (w *Watched) Flush() {
	w.start(http.StatusOK)
	if flusher, ok := UnwrapTo[http.Flusher](w.ResponseWriter); ok {
		flusher.Flush()
	}
}

func (w *Watched) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if hijacker, ok := UnwrapTo[http.Hijacker](w.ResponseWriter); ok {
		return hijacker.Hijack()
	}
	return nil, nil, http.ErrNotSupported
}

// CloseNotify is deprecated in net/http, but gin's Stream requires it.
func (w *Watched) CloseNotify() <-chan bool {
	if notifier, ok := UnwrapTo[http.CloseNotifier](w.ResponseWriter); ok {
		return notifier.CloseNotify()
	}
	return nil
}
