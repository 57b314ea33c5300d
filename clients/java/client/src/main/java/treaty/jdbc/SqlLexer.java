package treaty.jdbc;

/** Splits SQL into words and single characters. It skips comments, and gives the first character of what is quoted. */
final class SqlLexer {
    private final String text;
    private final boolean postgres;
    private final boolean backslashes;
    private int at;
    /** The last token is or starts one of PostgreSQL's E-strings, which a further string continues. */
    private boolean inEscapeString;

    SqlLexer(String text, boolean postgres, boolean backslashes) {
        this.text = text;
        this.postgres = postgres;
        this.backslashes = backslashes;
    }

    boolean atEnd() {
        return at >= text.length();
    }

    /** The index after the last token. */
    int position() {
        return at;
    }

    String text() {
        return text;
    }

    /** Returns "" at the end. */
    String next() {
        skipSpace();
        if (atEnd()) {
            return "";
        }
        int start = at;
        char first = text.charAt(at++);
        boolean escapes = inEscapeString;
        inEscapeString = false;
        if (first == '\'') {
            skipQuoted(first, escapes || backslashes);
            inEscapeString = escapes;
        } else if (first == '"' || first == '`' && !postgres) {
            skipQuoted(first, first == '"' && !postgres);
        } else if (first == '$' && postgres) {
            int end = nameEnd(at, false);
            if (text.startsWith("$", end)) {
                String tag = text.substring(start, end + 1);
                int closing = text.indexOf(tag, end + 1);
                at = closing < 0 ? text.length() : closing + tag.length();
            }
        } else if (nameEnd(start, true) > start) {
            at = nameEnd(start, true);
            inEscapeString = at == start + 1 && (first == 'E' || first == 'e') && text.startsWith("'", at);
            return text.substring(start, at);
        }
        return String.valueOf(first);
    }

    private void skipSpace() {
        while (!atEnd()) {
            if (text.charAt(at) <= ' ') {
                at++;
            } else if (text.startsWith("--", at) || !postgres && text.charAt(at) == '#') {
                while (!atEnd() && text.charAt(at) != '\n' && text.charAt(at) != '\r') {
                    at++;
                }
            } else if (text.startsWith("/*", at)) {
                skipComment();
            } else {
                return;
            }
        }
    }

    private void skipComment() {
        at += 2;
        for (int depth = 1; depth > 0 && !atEnd();) {
            int change = text.startsWith("*/", at) ? -1 : postgres && text.startsWith("/*", at) ? 1 : 0;
            depth += change;
            at += change == 0 ? 1 : 2;
        }
    }

    /** Takes a doubled quote for the end of one token and the start of the next. */
    private void skipQuoted(char quote, boolean escapes) {
        while (!atEnd() && text.charAt(at) != quote) {
            at += escapes && text.charAt(at) == '\\' ? 2 : 1;
        }
        at++;
    }

    private int nameEnd(int start, boolean dollars) {
        int end = start;
        for (; end < text.length(); end++) {
            char c = text.charAt(end);
            boolean letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z' || c == '_' || c >= 0x80;
            if (!letter && (end == start || !(c >= '0' && c <= '9' || c == '$' && dollars))) {
                break;
            }
        }
        return end;
    }
}
