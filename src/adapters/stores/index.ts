/**
 * Stores for the libraries through which applications use Redis: caches, sessions, rate limits and WebSocket fan-out.
 */

export {}
