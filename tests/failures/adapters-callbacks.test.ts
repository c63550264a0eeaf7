/** The callbacks of the middleware. They use real timers, so they run outside the simulated table. */
import { IncomingMessage, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { describe, expect, it } from 'vitest'
import { errorReply, isHttpError } from '../../src/adapters/core/problems.ts'
import { health, idempotent, limited } from '../../src/api/express.ts'
import { limiter, tokenBucket } from '../../src/api/resilience.ts'
import { idempotency } from '../../src/api/transactions.ts'
import { holdfast } from '../../src/node/index.ts'
import { oddValues } from './odd-values.ts'

function exchange(method: string, url: string) {
  const headers = { 'idempotency-key': 'a' }
  const request = Object.assign(new IncomingMessage(new Socket()), { method, url, headers })
  return [request, new ServerResponse(request)] as const
}

describe.each(Object.entries(oddValues))('%s', (name, make) => {
  const hasStatus = name === 'an object without a prototype'
  const fail = (): never => {
    throw make()
  }

  it('out of a handler is a 500, or has its own status, with an unknown outcome', () => {
    const { status, body } = errorReply(make(), { signal: AbortSignal.abort() }, 'POST')
    expect([status, JSON.parse(body.toString()).outcome]).toEqual([
      hasStatus ? 400 : 500,
      'unknown',
    ])
    expect(isHttpError(make())).toBe(hasStatus)
  })

  it('out of key or owner reaches the error handler', async () => {
    await using node = holdfast({ namespace: 'web', observe: [] })
    const limit = limiter(node, 'all', {
      rate: tokenBucket({ count: 1, everyMs: 1_000 }),
      outage: 'allow',
    })
    const charges = idempotency(node, 'charge', { ttlMs: 1_000 })
    for (const middleware of [limited(limit, fail), idempotent(charges, { owner: fail })]) {
      const isError = await new Promise((resolve) =>
        middleware(...exchange('POST', '/'), (error) => resolve(error instanceof Error)),
      )
      expect(isError).toBe(true)
    }
  })

  it('out of ready fails the probe, and is reported', async () => {
    const events: string[] = []
    await using node = holdfast({
      namespace: 'web',
      observe: [{ event: (name) => events.push(name) }],
    })
    const probe = health(node, { ready: fail })
    await node.start()
    const [request, response] = exchange('GET', '/readyz')
    probe(request, response, () => {})
    await expect.poll(() => response.statusCode).toBe(503)
    expect(events).toContain('backgroundFailed')
  })
})
