import { Webhook as Signer } from 'standardwebhooks'
import { describe, expect, it } from 'vitest'
import type { HttpReceiver } from '../../../../src/api/testing/simulator.ts'
import { InvalidArgumentError, KeyReusedError } from '../../../../src/core/errors/errors.ts'
import type { HttpRequest } from '../../../../src/core/runtime/network.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { webhook } from '../../../../src/features/messaging/webhook/webhook.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'

const secret = `whsec_${'A'.repeat(32)}`
const older = `whsec_${'B'.repeat(32)}`
const [address, to] = ['93.184.215.14', 'https://partner.example/hooks']
const hourMs = 3_600_000

interface Partner extends NodeFixture {
  /** Puts a receiver at the partner's address. @returns what it got. */
  answers(receiver: HttpReceiver): readonly HttpRequest[]
}

const withPartner = (body: (fixture: Partner) => Promise<void>, options = {}) =>
  withNode((fixture) => {
    const { world } = fixture
    world.resolves('partner.example', 'A', { records: [address], ttlMs: 1_000 })
    const respondWith = (receiver: HttpReceiver) => {
      const got: HttpRequest[] = []
      world.receives(`${address}:443`, (request) => {
        got.push(request)
        return receiver(request)
      })
      return got
    }
    return body({ ...fixture, answers: respondWith })
  }, options)

describe('webhook', () => {
  it(
    'a rejected URL is not quoted, wherever its secret is',
    withPartner(async ({ node }) => {
      const shipped = webhook(node, 'order-shipped', { secrets: [secret] })
      for (const to of [
        'https://a:open sesame@b.example',
        'a:sesame@b.example',
        'b.example/sesame',
      ]) {
        const error = await shipped.send({}, { to, id: 'a' }).catch((thrown) => thrown)
        expect(error).toBeInstanceOf(InvalidArgumentError)
        expect(error.message).not.toContain('sesame')
      }
    }),
  )

  it(
    'BN-2, BN-5: one signature for each secret over id, time and a versioned body',
    withPartner(async ({ node, answers: respondWith }) => {
      const got = respondWith(() => ({ status: 204 }))
      const shipped = webhook(node, 'order-shipped', { secrets: [secret, older], version: 2 })
      await node.start()
      await shipped.send({ parcel: 7 }, { to, id: 'order-7' })
      await sleep(node.runtime.timers, 100)
      expect(got).toHaveLength(1)
      const { headers = {}, body = '', method, url } = got[0] ?? {}
      expect([method, url]).toEqual(['POST', to])
      expect(JSON.parse(body)).toMatchObject({
        type: 'order-shipped',
        version: 2,
        data: { parcel: 7 },
      })
      const at = new Date(Number(headers['webhook-timestamp']) * 1_000)
      const signatures = [secret, older].map((one) => new Signer(one).sign('order-7', at, body))
      expect(headers['webhook-signature']).toBe(signatures.join(' '))
      expect(await shipped.find('order-7')).toEqual({
        status: 'delivered',
        attempts: 1,
        answer: 204,
      })
      expect(await shipped.find('order-8')).toBeUndefined()
    }),
  )

  it(
    'BN-1: failures are tried again later and later, under the same id, until it is given up',
    withPartner(async ({ node, answers: respondWith }) => {
      const gaps: number[] = []
      let lastMs = node.runtime.clock.monotonicMs()
      const got = respondWith(() => {
        const nowMs = node.runtime.clock.monotonicMs()
        gaps.push(nowMs - lastMs)
        lastMs = nowMs
        return { status: gaps.length % 2 === 0 ? 500 : 404 }
      })
      const shipped = webhook(node, 'order-shipped', { secrets: [secret], timeoutMs: 3 * hourMs })
      const lost: unknown[] = []
      node.on('webhookGivenUp', (event) => lost.push(event))
      await node.start()
      await shipped.send('a', { to, id: 'order-7' })
      await sleep(node.runtime.timers, 60_000)
      expect(await shipped.find('order-7')).toMatchObject({ status: 'waiting', answer: 500 })
      await sleep(node.runtime.timers, 3 * hourMs)
      expect(gaps).toHaveLength(5)
      for (const [index, plannedMs] of [5_000, 300_000, 1_800_000, 2 * hourMs].entries()) {
        expect(gaps[index + 1]).toBeGreaterThanOrEqual(plannedMs)
        expect(gaps[index + 1]).toBeLessThan(plannedMs * 1.1 + 10_000)
      }
      expect(new Set(got.map(({ headers }) => headers['webhook-id']))).toEqual(new Set(['order-7']))
      const reason = expect.stringContaining('404')
      expect(lost).toEqual([{ name: 'order-shipped', id: 'order-7', reason }])
      const letters: unknown[] = []
      for await (const letter of shipped.deadLetters()) letters.push(letter)
      expect(letters).toEqual([{ id: 'order-7', to, reason }])
    }),
  )

  it(
    'BN-3: what was given up is redriven, with all its time',
    withPartner(async ({ node, answers: respondWith }) => {
      respondWith(() => ({ status: 410 }))
      const shipped = webhook(node, 'order-shipped', { secrets: [secret] })
      await node.start()
      for (const id of ['a', 'ab', 'b']) await shipped.send(id, { to, id })
      await sleep(node.runtime.timers, 100)
      expect((await shipped.find('a'))?.status).toBe('given-up')
      const got = respondWith(() => ({ status: 200 }))
      expect(await shipped.redrive(['a', 'unknown'])).toBe(1)
      await sleep(node.runtime.timers, 6_000)
      expect(got).toHaveLength(1)
      expect(await shipped.find('a')).toEqual({ status: 'delivered', attempts: 2, answer: 200 })
      expect(await shipped.redrive('all')).toBe(2)
      await sleep(node.runtime.timers, 6_000)
      expect(got).toHaveLength(3)
      expect(await shipped.redrive('all')).toBe(0)
    }),
  )

  it(
    'BN-1: a late answer counts, a hanging receiver is left, and another process goes on',
    withPartner(async ({ node, another, answers: respondWith }) => {
      const late = respondWith(() => ({ status: 200, afterMs: 14_000 }))
      const shipped = webhook(node, 'order-shipped', { secrets: [secret] })
      await node.start()
      await shipped.send(1, { to, id: 'late' })
      await sleep(node.runtime.timers, 15_000)
      expect([late.length, (await shipped.find('late'))?.status]).toEqual([1, 'delivered'])
      respondWith(() => undefined)
      await shipped.send(1, { to, id: 'hangs' })
      await sleep(node.runtime.timers, 16_000)
      expect(await shipped.find('hangs')).toEqual({ status: 'waiting', attempts: 1 })
      respondWith(() => ({ status: 200 }))
      await node.stop()
      const other = another()
      const heir = webhook(other, 'order-shipped', { secrets: [secret] })
      await other.start()
      await sleep(other.runtime.timers, 20_000)
      expect((await heir.find('hangs'))?.status).toBe('delivered')
      await other.stop()
    }),
  )

  it(
    'BN-4: a silent receiver does not delay another one',
    withPartner(async ({ node, world, answers: respondWith }) => {
      respondWith(() => undefined)
      world.receives('93.184.215.15:443', () => ({ status: 200 }))
      const shipped = webhook(node, 'order-shipped', { secrets: [secret] })
      await node.start()
      await Promise.all(
        Array.from({ length: 300 }, (_, number) => shipped.send(1, { to, id: `slow-${number}` })),
      )
      await sleep(node.runtime.timers, 30_000)
      await shipped.send(1, { to: 'https://93.184.215.15', id: 'quick' })
      await sleep(node.runtime.timers, 6_000)
      expect((await shipped.find('quick'))?.status).toBe('delivered')
    }),
  )

  it(
    'BN-1, BN-4: a receiver that was silent gets all of them soon after it is back, or they are given up',
    withPartner(async ({ node, answers: respondWith }) => {
      respondWith(() => undefined)
      const shipped = webhook(node, 'order-shipped', { secrets: [secret] })
      const hasty = webhook(node, 'order-packed', { secrets: [secret], timeoutMs: 60_000 })
      const lost: unknown[] = []
      node.on('webhookGivenUp', ({ name }) => lost.push(name))
      await node.start()
      const ids = Array.from({ length: 40 }, (_, number) => `order-${number}`)
      await Promise.all(ids.map((id) => shipped.send(1, { to, id })))
      await Promise.all(ids.map((id) => hasty.send(1, { to, id })))
      await sleep(node.runtime.timers, hourMs / 2)
      expect(lost).toEqual(ids.map(() => 'order-packed'))
      respondWith(() => ({ status: 200 }))
      await sleep(node.runtime.timers, (3 * hourMs) / 4)
      const found = await Promise.all(ids.map((id) => shipped.find(id)))
      expect(found.filter((one) => one?.status !== 'delivered')).toEqual([])
    }),
  )

  it(
    'the same id counts once, and never for something else',
    withPartner(async ({ node, answers: respondWith }) => {
      const got = respondWith(() => ({ status: 200 }))
      const shipped = webhook(node, 'order-shipped', { secrets: [secret] })
      await node.start()
      await shipped.send({ parcel: 7 }, { to, id: 'a' })
      await shipped.send({ parcel: 7 }, { to, id: 'a' })
      await sleep(node.runtime.timers, 100)
      await shipped.send({ parcel: 7 }, { to, id: 'a' })
      expect(got).toHaveLength(1)
      await expect(shipped.send({ parcel: 8 }, { to, id: 'a' })).rejects.toThrow(KeyReusedError)
      const elsewhere = { to: 'https://other.example', id: 'a' }
      await expect(shipped.send({ parcel: 7 }, elsewhere)).rejects.toThrow(KeyReusedError)
    }),
  )
})

describe('BN-4: no way to private addresses', () => {
  const inside = ['127.0.0.1:443', '127.0.0.1:80', '169.254.169.254:80', '10.0.0.5:443']

  /** Fails if anything inside is reached. */
  const withInside = (body: (fixture: Partner) => Promise<void>) =>
    withPartner(async (fixture) => {
      const reached: string[] = []
      for (const place of inside) {
        fixture.world.receives(place, ({ url }) => {
          reached.push(`${place} by ${url}`)
          return { status: 200 }
        })
      }
      await body(fixture)
      expect(reached).toEqual([])
    })

  it(
    'a URL that says so is refused at once, however it is written',
    withInside(async ({ node }) => {
      const shipped = webhook(node, 'order-shipped', { secrets: [secret] })
      for (const host of [
        '127.0.0.1',
        '0x7f.1',
        '2130706433',
        '017700000001',
        '169.254.169.254',
        '10.0.0.5',
        '[::1]',
        '[::ffff:127.0.0.1]',
        '[fd00::1]',
        '[64:ff9b::a00:5]',
        '[2002:a00:5::1]',
        'localhost',
        'a.localhost',
        'localhost.',
        '0.0.0.0',
        '100.64.0.1',
        '255.255.255.255',
      ]) {
        const sending = shipped.send(1, { to: `https://${host}/`, id: 'a' })
        await expect(sending, host).rejects.toThrow(InvalidArgumentError)
      }
      for (const bad of ['http://partner.example', 'https://a:b@partner.example', 'ftp://a', 'a']) {
        await expect(shipped.send(1, { to: bad, id: 'a' }), bad).rejects.toThrow(/expected/)
      }
    }),
  )

  it(
    'a name that leads there is never followed, also if its second answer does',
    withInside(async ({ node, world, answers: respondWith }) => {
      const got = respondWith(() => {
        // Asked again, the name server would say this.
        world.resolves('partner.example', 'A', { records: ['10.0.0.5'], ttlMs: 0 })
        return { status: 500 }
      })
      world.resolves('metadata.example', 'A', { records: ['169.254.169.254'], ttlMs: 0 })
      world.resolves('metadata.example', 'AAAA', { records: ['::1', 'fe80::1%eth0'], ttlMs: 0 })
      const shipped = webhook(node, 'order-shipped', { secrets: [secret] })
      await node.start()
      await shipped.send(1, { to, id: 'rebound' })
      await shipped.send(1, { to: 'https://metadata.example/', id: 'metadata' })
      await sleep(node.runtime.timers, hourMs)
      expect(got).toHaveLength(1)
      expect(await shipped.find('rebound')).toMatchObject({ status: 'waiting' })
      expect(await shipped.find('metadata')).toMatchObject({ status: 'waiting' })
    }),
  )

  it(
    'a redirect there is a failure and not followed',
    withInside(async ({ node, answers: respondWith }) => {
      const places = ['http://169.254.169.254/latest/meta-data/', 'http://127.0.0.1/']
      let requestCount = 0
      respondWith(() => ({ status: 302, headers: { location: places[requestCount++ % 2] ?? '' } }))
      const shipped = webhook(node, 'order-shipped', { secrets: [secret] })
      await node.start()
      await shipped.send(1, { to, id: 'a' })
      await sleep(node.runtime.timers, hourMs)
      expect(requestCount).toBeGreaterThan(1)
      expect(await shipped.find('a')).toMatchObject({ status: 'waiting', answer: 302 })
    }),
  )

  it(
    'what the operator allows is reached, at this port only',
    withPartner(async ({ node, world }) => {
      const got: string[] = []
      for (const place of ['10.0.0.5:8080', '10.0.0.5:80']) {
        world.receives(place, () => {
          got.push(place)
          return { status: 200 }
        })
      }
      world.resolves('hooks.internal', 'A', { records: ['10.0.0.5'], ttlMs: 0 })
      const allow = ['10.0.0.5:8080']
      const shipped = webhook(node, 'order-shipped', { secrets: [secret], allow })
      await node.start()
      await shipped.send(1, { to: 'http://hooks.internal:8080/', id: 'a' })
      await shipped.send(1, { to: 'http://hooks.internal/', id: 'b' })
      await sleep(node.runtime.timers, 10_000)
      expect(got).toEqual(['10.0.0.5:8080'])
    }),
  )
})

it(
  'a delivered webhook is remembered for retainMs',
  withPartner(async ({ node, answers: respondWith }) => {
    respondWith(() => ({ status: 204 }))
    const shipped = webhook(node, 'shipped', { secrets: [secret], retainMs: 60_000 })
    await node.start()
    await shipped.send({}, { to, id: 'a' })
    await sleep(node.runtime.timers, 59_000)
    expect(await shipped.find('a')).toBeDefined()
    await sleep(node.runtime.timers, 2_000)
    expect(await shipped.find('a')).toBeUndefined()
  }),
)
