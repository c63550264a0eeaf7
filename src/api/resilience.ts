export type { CircuitBreakerOptions } from '../core/resilience/circuit-breaker/circuit-breaker.ts'
export { circuitBreaker } from '../core/resilience/circuit-breaker/circuit-breaker.ts'
export type { AdaptiveLimitOptions } from '../core/resilience/concurrency/adaptive-limit.ts'
export { adaptiveLimit } from '../core/resilience/concurrency/adaptive-limit.ts'
export type { BulkheadOptions } from '../core/resilience/concurrency/bulkhead.ts'
export { bulkhead } from '../core/resilience/concurrency/bulkhead.ts'
export type { LoadSheddingOptions } from '../core/resilience/concurrency/load-shedding.ts'
export { loadShedding } from '../core/resilience/concurrency/load-shedding.ts'
export type { Attempt, Rule, RuleContext } from '../core/resilience/executor.ts'
export type { ForeignPolicy } from '../core/resilience/foreign-policy.ts'
export type { HedgeOptions } from '../core/resilience/hedge.ts'
export { hedge } from '../core/resilience/hedge.ts'
export { limiter, takeAll } from '../core/resilience/limiter/limiter.ts'
export type { LocalShare, Outage } from '../core/resilience/limiter/outage.ts'
export { localShare } from '../core/resilience/limiter/outage.ts'
export type { Rate, RateOptions } from '../core/resilience/limiter/rate.ts'
export {
  fixedWindow,
  leakyBucket,
  slidingWindow,
  tokenBucket,
} from '../core/resilience/limiter/rate.ts'
export { rateLimitHeaders } from '../core/resilience/limiter/rate-headers.ts'
export type {
  Allowance,
  BlockOptions,
  LimitEntry,
  Limiter,
  LimiterOptions,
  TakeOptions,
  WaitOptions,
} from '../core/resilience/limiter/types.ts'
export type { Policy, RunOptions } from '../core/resilience/policy.ts'
export { policy } from '../core/resilience/policy.ts'
export type { RetryOptions } from '../core/resilience/retry.ts'
export { retry } from '../core/resilience/retry.ts'
export type { TimeoutOptions } from '../core/resilience/timeout.ts'
export { timeout } from '../core/resilience/timeout.ts'
