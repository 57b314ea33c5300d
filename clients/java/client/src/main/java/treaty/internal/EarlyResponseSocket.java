package treaty.internal;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.Socket;
import java.net.SocketAddress;
import java.net.SocketException;

/**
 * A connected socket that discards its output once a write has failed, so that the response can still be read.
 *
 * <p>A server may refuse a request by its headers, as treatyd does above http_body_max, and close the connection while
 * the body is being written. This must lie below TLS, because an SSLSocket closes itself after a failed write. No error
 * is lost: if the server has not answered, the read fails.
 */
final class EarlyResponseSocket extends Socket {
    private final Socket socket;
    private volatile boolean writeFailed;

    EarlyResponseSocket(Socket socket) {
        this.socket = socket;
    }

    boolean hasWriteFailed() {
        return writeFailed;
    }

    @Override
    public OutputStream getOutputStream() throws IOException {
        OutputStream output = socket.getOutputStream();
        return new OutputStream() {
            @Override
            public void write(int value) {
                write(new byte[] {(byte) value}, 0, 1);
            }

            @Override
            public void write(byte[] bytes, int offset, int length) {
                try {
                    if (!writeFailed) {
                        output.write(bytes, offset, length);
                    }
                } catch (IOException closed) {
                    writeFailed = true;
                }
            }
        };
    }

    @Override
    public void close() throws IOException {
        try (socket) {
            super.close();
        }
    }

    // The rest delegates the methods that TLS and HttpCore use.

    @Override
    public InputStream getInputStream() throws IOException {
        return socket.getInputStream();
    }

    @Override
    public boolean isConnected() {
        return socket.isConnected();
    }

    @Override
    public InetAddress getInetAddress() {
        return socket.getInetAddress();
    }

    @Override
    public int getPort() {
        return socket.getPort();
    }

    @Override
    public SocketAddress getLocalSocketAddress() {
        return socket.getLocalSocketAddress();
    }

    @Override
    public int getSoTimeout() throws SocketException {
        return socket.getSoTimeout();
    }

    @Override
    public void setSoTimeout(int timeoutMs) throws SocketException {
        socket.setSoTimeout(timeoutMs);
    }

    @Override
    public int getSoLinger() throws SocketException {
        return socket.getSoLinger();
    }

    @Override
    public void shutdownInput() throws IOException {
        socket.shutdownInput();
    }

    @Override
    public void shutdownOutput() throws IOException {
        socket.shutdownOutput();
    }

    @Override
    public boolean isInputShutdown() {
        return socket.isInputShutdown();
    }

    @Override
    public boolean isOutputShutdown() {
        return socket.isOutputShutdown();
    }

    @Override
    public boolean isClosed() {
        return socket.isClosed();
    }
}
