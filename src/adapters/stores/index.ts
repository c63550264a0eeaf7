/**
 * Stores for the libraries through which applications use Redis: caches, sessions, rate limits and WebSocket fan-out.
 */

export { type KeyvStore, keyvStore } from './keyv.ts'
export type { ExpressRateLimitStore } from './rate-limits/express.ts'
export { expressRateLimitStore } from './rate-limits/express.ts'
export type { FastifyRateLimitStore } from './rate-limits/fastify.ts'
export { fastifyRateLimitStore } from './rate-limits/fastify.ts'
export type { ThrottlerStorage } from './rate-limits/throttler.ts'
export { throttlerStorage } from './rate-limits/throttler.ts'
export { type ExpressSessionStore, expressSessionStore } from './sessions/express.ts'
export { type FastifySessionStore, fastifySessionStore } from './sessions/fastify.ts'
export type { SessionStoreOptions } from './sessions/session-entries.ts'
export { socketIoAdapter } from './socket-io/adapter.ts'
