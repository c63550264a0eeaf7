import { Webhook as Signer } from 'standardwebhooks'
import { describe, expect, it } from 'vitest'
import { InvalidArgumentError } from '../../../../src/core/errors/errors.ts'
import { decisionSpace } from '../../../../src/core/primitives/decision/conditional-write.ts'
import { decisions } from '../../../../src/core/primitives/decision/decision.ts'
import type { HttpRequest } from '../../../../src/core/runtime/network.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { webhook } from '../../../../src/features/messaging/webhook/webhook.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'

const secretOf = (letter: string): string => `whsec_${letter.repeat(32)}`
const allow = ['127.0.0.1:8080']
const to = 'http://127.0.0.1:8080/'

function receiver({ world, node }: NodeFixture, status: number) {
  const requests: (HttpRequest & { atMs: number })[] = []
  world.receives('127.0.0.1:8080', (request) => {
    requests.push({ ...request, atMs: node.runtime.clock.monotonicMs() })
    return { status }
  })
  return requests
}

describe('a lookup that hangs', () => {
  const hang = () => new Promise<never>(() => {})

  it(
    'leaves slots for other receivers',
    withNode(async (fixture) => {
      const { node } = fixture
      const requests = receiver(fixture, 200)
      const hook = webhook(node, 'paid', {
        allow: [...allow, '127.0.0.1:9000', '127.0.0.1:9001'],
        secrets: (target) => (target.to === to ? [secretOf('A')] : hang()),
      })
      await node.start()
      for (let index = 0; index < 300; index += 1)
        await hook.send(1, { to: `http://127.0.0.1:900${index % 2}/`, id: String(index) })
      await sleep(node.runtime.timers, 20_000)
      await hook.send(1, { to, id: 'good' })
      await sleep(node.runtime.timers, 1_000)
      expect(requests).toHaveLength(1)
    }),
  )

  it(
    'does not delay a stop',
    withNode(async ({ node }) => {
      const { clock } = node.runtime
      const hook = webhook(node, 'paid', { allow, secrets: hang })
      await node.start()
      await hook.send(1, { to, id: 'a' })
      const startMs = clock.monotonicMs()
      await node.stop({ drainMs: 100 })
      expect(clock.monotonicMs() - startMs).toBeLessThan(1_000)
    }),
  )
})

describe('webhook', () => {
  it(
    'can be redriven after a run-now that came too late',
    withNode(async (fixture) => {
      const { node } = fixture
      receiver(fixture, 410)
      const hook = webhook(node, 'paid', { allow, secrets: [secretOf('A')] })
      await node.start()
      await hook.send(1, { to, id: 'a' })
      await sleep(node.runtime.timers, 1_000)
      const stored = decisions(node.runtime, await node.port('records'))
      await stored.request('webhook/paid/a', { id: 'run-now', body: null })
      await sleep(node.runtime.timers, 10_000)
      expect(await hook.redrive('all')).toBe(1)
    }),
  )

  it(
    'looks up secrets and headers for each receiver and attempt, and stores neither',
    withNode(async (fixture) => {
      const { node } = fixture
      const requests = receiver(fixture, 500)
      let token = 'sesame-1'
      const hook = webhook(node, 'paid', {
        allow,
        secrets: async (target) => [secretOf(target.to.slice(-1))],
        headers: ({ id }) => ({ Authorization: `${token}-${id}` }),
      })
      await node.start()
      for (const id of ['A', 'B']) await hook.send(1, { to: to + id, id })
      await sleep(node.runtime.timers, 1_000)
      token = 'sesame-2'
      await sleep(node.runtime.timers, 20_000)
      expect(requests.map(({ headers }) => headers.authorization).sort()).toEqual([
        'sesame-1-A',
        'sesame-1-B',
        'sesame-2-A',
        'sesame-2-B',
      ])
      for (const { url, headers, body = '' } of requests) {
        const id = url.slice(-1)
        const at = new Date(Number(headers['webhook-timestamp']) * 1_000)
        expect(headers['webhook-signature']).toBe(new Signer(secretOf(id)).sign(id, at, body))
      }
      const record = await (await node.port('records')).get(decisionSpace, 'webhook/paid/A')
      expect(record?.value).not.toMatch(/sesame|AAAA/)
    }),
  )

  it.each<[string, object]>([
    ['throws', { secrets: () => Promise.reject(new Error('no vault')) }],
    ['hangs', { headers: () => new Promise(() => {}) }],
    ['returns no list', { secrets: () => 'sesame' }],
    ['returns a line break', { headers: () => ({ authorization: 'sesame\r\n' }) }],
    ['returns a reserved header', { headers: () => ({ Host: 'sesame' }) }],
  ])('a lookup that %s sends nothing, leaks nothing and does not pause the host', (_, options) =>
    withNode(async (fixture) => {
      const { node } = fixture
      const requests = receiver(fixture, 200)
      const hook = webhook(node, 'paid', {
        allow,
        secrets: [secretOf('A')],
        delaysMs: Array(11).fill(0),
        ...options,
      })
      await node.start()
      await hook.send(1, { to, id: 'a' })
      await sleep(node.runtime.timers, 300_000)
      expect(await hook.find('a')).toEqual({ status: 'given-up', attempts: 12 })
      for await (const { reason } of hook.deadLetters())
        expect(reason).toMatch(/^the lookup(?!.*sesame)/)
      expect(requests).toEqual([])
    })(),
  )

  it.each([[[]], [[60_000, 20_000]]])(
    'retries after the delays %j, and again after a redrive',
    (delaysMs: number[]) =>
      withNode(async (fixture) => {
        const { node } = fixture
        const requests = receiver(fixture, 503)
        const hook = webhook(node, 'paid', { allow, secrets: [secretOf('A')], delaysMs })
        await node.start()
        await hook.send(1, { to, id: 'a' })
        await sleep(node.runtime.timers, 120_000)
        expect(await hook.redrive('all')).toBe(1)
        await sleep(node.runtime.timers, 120_000)
        expect(requests).toHaveLength(2 * (delaysMs.length + 1))
        for (const [index, delayMs] of delaysMs.entries())
          expect(
            Number(requests[index + 1]?.atMs) - Number(requests[index]?.atMs),
          ).toBeGreaterThanOrEqual(delayMs)
      })(),
  )

  it(
    'the default timeoutMs does not cut the delays short',
    withNode(async (fixture) => {
      const { node } = fixture
      receiver(fixture, 503)
      const hook = webhook(node, 'paid', {
        allow,
        secrets: [secretOf('A')],
        delaysMs: [25 * 86_400_000],
      })
      await node.start()
      await hook.send(1, { to, id: 'a' })
      await sleep(node.runtime.timers, 1_000)
      expect(await hook.find('a')).toMatchObject({ status: 'waiting', attempts: 1 })
    }),
  )

  it(
    'rejects invalid delays and headers at once',
    withNode(async ({ node }) => {
      const invalid: object[] = [
        { delaysMs: 5 },
        { delaysMs: [-1] },
        { delaysMs: [2e9, 2e9] },
        { headers: { 'Webhook-Id': 'a' } },
        { headers: new Headers() },
      ]
      for (const options of invalid)
        expect(() => webhook(node, 'paid', { secrets: [secretOf('A')], ...options })).toThrow(
          InvalidArgumentError,
        )
    }),
  )
})
