"""Interceptors that pass the xid through gRPC, for grpcio and its asyncio API."""

from ._client import async_client_interceptors, intercept_channel
from ._server import AsyncServerInterceptor, ServerInterceptor

__all__ = ["AsyncServerInterceptor", "ServerInterceptor", "async_client_interceptors", "intercept_channel"]
