export type { CircuitBreakerOptions } from './circuit-breaker/circuit-breaker.ts'
export { circuitBreaker } from './circuit-breaker/circuit-breaker.ts'
export type { AdaptiveLimitOptions } from './concurrency/adaptive-limit.ts'
export { adaptiveLimit } from './concurrency/adaptive-limit.ts'
export type { BulkheadOptions } from './concurrency/bulkhead.ts'
export { bulkhead } from './concurrency/bulkhead.ts'
export type { LoadSheddingOptions } from './concurrency/load-shedding.ts'
export { loadShedding } from './concurrency/load-shedding.ts'
export type { Attempt, Rule, RuleContext } from './executor.ts'
export type { ForeignPolicy } from './foreign-policy.ts'
export type { HedgeOptions } from './hedge.ts'
export { hedge } from './hedge.ts'
export type {
  Allowance,
  BlockOptions,
  Limiter,
  LimiterOptions,
  TakeOptions,
  WaitOptions,
} from './limiter/limiter.ts'
export { limiter, takeAll } from './limiter/limiter.ts'
export type { LocalShare, Outage } from './limiter/outage.ts'
export { localShare } from './limiter/outage.ts'
export type { Rate, RateOptions } from './limiter/rate.ts'
export { fixedWindow, leakyBucket, slidingWindow, tokenBucket } from './limiter/rate.ts'
export { rateLimitHeaders } from './limiter/rate-headers.ts'
export type { Policy, RunOptions } from './policy.ts'
export { policy } from './policy.ts'
export type { RetryOptions } from './retry.ts'
export { retry } from './retry.ts'
export type { TimeoutOptions } from './timeout.ts'
export { timeout } from './timeout.ts'
