/**
 * Liveness and readiness probes. `/healthz` answers 200 until the node has stopped. `/readyz` answers 200 from the
 * end of `node.start()` to the beginning of `node.stop()`. Neither asks an engine: its outage would take all
 * replicas out of service at once.
 */

import { requireFunction, requireNode, requireOptions } from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { trackCalls } from '../../core/runtime/lifecycle/calls/running-calls.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { jsonReply, raceTimeout, type Step } from './exchange.ts'

export interface HealthOptions {
  /** An additional readiness check. If it throws or takes more than a second, `/readyz` answers 503. */
  readonly ready?: () => boolean | Promise<boolean>
}

const names = optionNames<HealthOptions>({ ready: true }, { readiness: 'ready' })
const probeTimeoutMs = 1_000
const headers = { 'content-type': 'application/json', 'cache-control': 'no-store' }

export function healthStep(node: HoldfastNode, options?: HealthOptions): Step {
  requireNode(node)
  requireOptions('options of health', options)
  checkOptionNames(node, 'health', options, names)
  const check = trackOutage(node, { task: 'readiness check', responseTimeoutMs: probeTimeoutMs })
  const { ready = () => true } = options ?? {}
  requireFunction('ready', ready)
  const calls = trackCalls(node, 'the readiness check')
  const part = node.part('health', 'probes', {}, () => ({
    hasBegun: false,
    signal: node.signal,
    async start() {
      this.hasBegun = true
    },
    async stop() {},
    async [Symbol.asyncDispose]() {},
  }))

  async function isReady(): Promise<boolean> {
    if (!part.hasBegun) return false
    // A repeated start waits for all parts, and throws once the node is stopping.
    await node.start()
    return check.track(calls.run(ready))
  }

  return async (exchange) => {
    const [path] = exchange.target.split('?', 1)
    const isRead = exchange.method === 'GET' || exchange.method === 'HEAD'
    if (!isRead || (path !== '/healthz' && path !== '/readyz')) return exchange.proceed()
    const passes =
      path === '/healthz'
        ? !node.signal.aborted
        : (await raceTimeout(probeTimeoutMs, isReady()).catch(() => false)) === true
    const body = { status: passes ? 'pass' : 'fail' }
    exchange.respond(jsonReply({ status: passes ? 200 : 503, headers, body }))
  }
}
