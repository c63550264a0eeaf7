/**
 * The table of limiters, of the rules of policies, and of schedules, for `public-api.ts`.
 */

import { schedule } from '../../src/api/compute.ts'
import * as resilience from '../../src/api/resilience.ts'
import * as stores from '../../src/api/stores.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { dynamicRules } from '../../src/index.ts'
import { only, optional, options, type Place, signal, text } from './places.ts'
import { type Made, name, row, work } from './public-api.ts'

export function ofLimits(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const { limiter, takeAll, tokenBucket } = resilience
  const rate = tokenBucket({ count: 1_000, everyMs: 1_000 })
  const limit = limiter(node, 'limit', { rate, outage: 'allow' })
  const rates = { count: only(5), everyMs: only(1_000) }
  const cost: Place = { good: 1, legal: ['undefined'] }
  const share = optional(only(0.5))
  const rules = dynamicRules(node)
  limiter(node, 'ruled', { rate, outage: 'allow' })
  const calls = {
    dynamicRules: row(dynamicRules, () => [only(node)]),
    'dynamicRules().set': row(rules.set, () => [
      only('limiter/ruled'),
      only({ count: 5 }),
      options({ forMs: optional(only(5)), by: optional(text()) }),
    ]),
    'dynamicRules().unset': row(rules.unset, () => [
      only('limiter/ruled'),
      options({ names: optional(only(['count'])), by: optional(text()) }),
    ]),
    'dynamicRules().list': row(rules.list, () => []),
    'dynamicRules().history': row(rules.history, () => []),
    limiter: row(limiter, () => [
      only(node),
      name(),
      options({ rate: only(rate), outage: only('allow') }),
    ]),
    'limiter().take': row(limit.take, () => [text(), options({ cost })]),
    'limiter().wait': row(limit.wait, () => [
      text(),
      options({ cost, signal, waitMs: optional(only(5)) }),
    ]),
    'limiter().refund': row(limit.refund, () => [
      text(),
      options({ cost, rate: optional(only(rate)) }),
    ]),
    'limiter().reset': row(limit.reset, () => [text()]),
    'limiter().block': row(limiter(node, 'blocks', { rate, outage: 'allow' }).block, () => [
      text(),
      only({ forMs: 5 }),
    ]),
    expressRateLimitStore: row(stores.expressRateLimitStore, () => [only(node), name()]),
    fastifyRateLimitStore: row(stores.fastifyRateLimitStore, () => [only(node), name()]),
    throttlerStorage: row(stores.throttlerStorage, () => [only(node), name()]),
    takeAll: row(takeAll, () => [only([[limit, 'a']]), options({ cost })]),
    rateLimitHeaders: row(resilience.rateLimitHeaders, () => [
      only(limit),
      only({ allowed: true, remaining: 1, retryAfterMs: 0, counted: true }),
    ]),
    tokenBucket: row(tokenBucket, () => [options({ ...rates, burst: optional(only(5)) })]),
    leakyBucket: row(resilience.leakyBucket, () => [options(rates)]),
    fixedWindow: row(resilience.fixedWindow, () => [options(rates)]),
    slidingWindow: row(resilience.slidingWindow, () => [options(rates)]),
    localShare: row(resilience.localShare, () => [options({ processes: only(4) })]),
    circuitBreaker: row(resilience.circuitBreaker, () => [
      options({
        failureShareMax: only(0.5),
        openMs: only(50),
        count: optional(only(5)),
        everyMs: optional(only(50)),
        callsMin: optional(only(5)),
        slowMs: optional(only(50)),
        slowShareMax: share,
        probes: optional(only(5)),
      }),
    ]),
    bulkhead: row(resilience.bulkhead, () => [
      options({ concurrency: only(5), waitMs: optional(only(5)) }),
    ]),
    adaptiveLimit: row(resilience.adaptiveLimit, () => [
      options({
        concurrencyMax: optional(only(5)),
        concurrencyMin: optional(only(5)),
        waitMs: optional(only(5)),
      }),
    ]),
    hedge: row(resilience.hedge, () => [options({ delayMs: only(50), budgetShare: share })]),
    loadShedding: row(resilience.loadShedding, () => [options({ delayMsMax: only(50) })]),
    schedule: row(schedule, () => [
      only(node),
      name(),
      options({
        cron: only('0 3 * * *'),
        timeZone: only('Europe/Berlin'),
        run: only(work),
        missed: optional(only('once')),
        overlap: optional(only('forbid')),
        timeoutMs: optional(only(50)),
        ttlMs: optional(only(1_000)),
      }),
    ]),
  }
  return { calls, objects: { 'limiter()': limit, 'dynamicRules()': rules } }
}
