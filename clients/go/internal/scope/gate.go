package scope

import "time"

// This file replaces a statement's probes with the gate in its text. clients/README.md has the steps, under "Gates".

// GateNotice is the SQLSTATE of the notice by which a gated write asks for after_gate().
const GateNotice = "01T01"

// NoticeReader is a Conn that knows whether the gated statement has had a GateNotice.
type NoticeReader interface {
	HadGateNotice() bool
}

// checkGate follows a gated statement. If the gate was shut, it probes, and the hook must send the application's own text.
func (st *Statement) checkGate(conn Conn, hasRows bool) (again bool, err error) {
	cache, probe, answer := &st.direct.target.compiled, st.compiled, "clear"
	reads := probe.Plain || probe.ReadGate != ""
	notices, seesNotices := conn.(NoticeReader)
	switch st.Gate = ""; {
	case reads && !hasRows:
		answer, err = conn.Query(st.ctx, "SELECT CASE WHEN treaty_at.was_shut() THEN 'shut' ELSE 'clear' END")
	case !reads && !(probe.ByKey && hasRows && seesNotices && !notices.HadGateNotice()):
		answer, err = conn.Query(st.ctx, "SELECT treaty_at.after_gate($1, "+probe.values+")", probe.arguments...)
	}
	if err != nil {
		return false, err
	}
	if cache.noteGate(st.key, answer, time.Now()); answer != "shut" {
		st.mayBeFirstWrite = st.mayBeFirstWrite && !probe.Plain
		return false, nil
	}
	err = st.probeCompiled(conn)
	return err == nil, err
}
