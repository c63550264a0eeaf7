/**
 * Stores for the libraries through which applications use Redis: caches, sessions, rate limits and WebSocket fan-out.
 */

export { type KeyvStore, keyvStore } from '../adapters/stores/keyv.ts'
export type { ExpressRateLimitStore } from '../adapters/stores/rate-limits/express.ts'
export { expressRateLimitStore } from '../adapters/stores/rate-limits/express.ts'
export type { FastifyRateLimitStore } from '../adapters/stores/rate-limits/fastify.ts'
export { fastifyRateLimitStore } from '../adapters/stores/rate-limits/fastify.ts'
export type { ThrottlerStorage } from '../adapters/stores/rate-limits/throttler.ts'
export { throttlerStorage } from '../adapters/stores/rate-limits/throttler.ts'
export {
  type ExpressSessionStore,
  expressSessionStore,
} from '../adapters/stores/sessions/express.ts'
export {
  type FastifySessionStore,
  fastifySessionStore,
} from '../adapters/stores/sessions/fastify.ts'
export type { SessionStoreOptions } from '../adapters/stores/sessions/session-entries.ts'
export { socketIoAdapter } from '../adapters/stores/socket-io/adapter.ts'
