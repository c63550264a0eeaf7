/** The same cases for each store on each engine, with two nodes. Their wall clock is moved; that of the engine is not. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Redis } from 'ioredis'
import { decodeJwt, decodeProtectedHeader, jwtVerify, SignJWT, UnsecuredJWT } from 'jose'
import { Pool } from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { redis } from '../../../../src/api/drivers/redis.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  type EngineServer,
  engineSuiteWith,
  postgresServer,
  redisServer,
} from '../../../../src/api/testing/engines.ts'
import { outcomeOf } from '../../../../src/core/errors/errors.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import {
  central,
  type SessionStore,
} from '../../../../src/features/stores/sessions/session-store.ts'
import { type Sessions, sessions } from '../../../../src/features/stores/sessions/sessions.ts'
import { jwt, sealedCookie } from '../../../../src/features/stores/sessions/token-stores.ts'
import { holdfast } from '../../../../src/node/index.ts'

interface Login {
  user?: string
  cart: unknown[]
}

const [secret, newSecret] = ['s'.repeat(32), 'n'.repeat(32)]
const tokenStores = {
  sealedCookie: (secrets = [secret]) => sealedCookie({ secrets }),
  jwt: (secrets = [secret]) => jwt({ issuer: 'shop', secrets }),
}
const ann = { user: 'ann', cart: [] }
const adding = (item: unknown) => (data: Login) => ({ ...data, cart: [...data.cart, item] })
const touchMs = 300_000
const patiently = { timeout: 120_000 }

let nowMs = Date.now()
let names = 0
let reason: unknown
let nodes: HoldfastNode[] = []

function useEngine(open: () => Promise<readonly [Driver<'records'>, close: () => unknown]>): void {
  let close: () => unknown
  beforeAll(async () => {
    const opened = await open()
    close = opened[1]
    const event = (name: string, fields?: Record<string, unknown>): void => {
      if (name === 'sessionRefused') reason = fields?.reason
    }
    nodes = [1, 2].map(() => {
      const node = holdfast({ namespace: 'web', records: opened[0], observe: [{ event }] })
      const clock = { ...node.runtime.clock, wallMs: () => nowMs }
      return { ...node, runtime: { ...node.runtime, clock } }
    })
  })
  afterAll(() => Promise.all(nodes.map((node) => node.stop())).then(close))
}

function pair(...stores: [SessionStore, SessionStore?]) {
  names += 1
  const options = { idleMs: 3_600_000, owner: ({ user }: Login) => user }
  return nodes.map((node, index) =>
    sessions(node, `logins-${names}`, { ...options, store: stores[index] ?? stores[0] }),
  ) as [Sessions<Login>, Sessions<Login>]
}

const idOf = async (session: Promise<{ id: string } | undefined>) => (await session)?.id ?? ''
const refusal = async (session: Promise<unknown>) => (await session) ?? reason

function cases(): void {
  describe.each(Object.entries({ central, ...tokenStores }))('%s', (_name, store) => {
    it('SS-1: parallel changes in two nodes all survive, even for a client that got no response', async () => {
      const [one, other] = pair(store())
      const { id } = await one.create(ann)
      const items = Array.from({ length: 20 }, (_, item) => item)
      await Promise.all(items.map((item) => (item % 2 ? one : other).update(id, adding(item))))
      for (const _ of [1, 2, 3]) {
        nowMs += touchMs
        expect((await other.get(id))?.data.cart.toSorted()).toEqual(items.toSorted())
      }
    })

    it('SS-2: no touch, change or renewal beside a logout brings the session back', async () => {
      const [one, other] = pair(store())
      const { id } = await one.create(ann)
      nowMs += touchMs
      const late = [one.get(id), one.update(id, adding(1)), one.renew(id)].map(idOf)
      await other.delete(id)
      for (const any of [id, ...(await Promise.all(late))])
        expect(await one.get(any)).toBeUndefined()
    })

    it('SS-3: the id from before a login stays a guest for ten seconds, and then ends', async () => {
      const [one, other] = pair(store())
      const guest = await one.create({ cart: [1] })
      const logIn = (data: Login) => Object.assign(data, { user: 'ann' })
      await expect(one.update(guest.id, logIn)).rejects.toThrow('expected renew')
      const id = await idOf(one.renew(guest.id, logIn))
      expect(await other.get(guest.id)).toEqual(guest)
      expect(await refusal(other.update(guest.id, adding(2)))).toBe('renewed')
      expect(await refusal(other.renew(guest.id))).toBe('renewed')
      nowMs += 10_000
      expect(await other.get(guest.id)).toBeUndefined()
      expect((await other.get(id))?.data).toEqual({ user: 'ann', cart: [1] })
    })

    it('SS-4: deleteAll ends the sessions of one owner, but not a login in the same millisecond', async () => {
      const [one, other] = pair(store())
      const [first, second] = [await one.create(ann), await one.create(ann)]
      const bob = await idOf(one.renew(second.id, () => ({ user: 'bob', cart: [] })))
      await other.deleteAll('ann')
      const later = await one.create(ann)
      for (const { id } of [first, second])
        expect(await refusal(one.get(id))).toMatch(/^(logged-out|unknown)$/)
      expect([(await one.get(bob))?.owner, await one.get(later.id)]).toEqual(['bob', later])
    })
  })
}

describe('on SQLite', () => {
  useEngine(async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-sessions-'))
    return [sqlite(join(folder, 'web.db')), () => rmSync(folder, { recursive: true })]
  })
  cases()

  describe.each(Object.entries(tokenStores))('the tokens of %s', (_name, store) => {
    it('SS-6: a change at any place is refused, as is a token of other sessions', async () => {
      const [one] = pair(store())
      const { id } = await one.create(ann)
      for (let at = 0; at < id.length; at += 1) {
        // The highest bit differs: the lowest bits of a last character in base64 mean nothing.
        const changed =
          id.slice(0, at) + (/[A-Za-f]/.test(id.charAt(at)) ? 'w' : 'A') + id.slice(at + 1)
        expect(await refusal(one.get(changed)), changed).toBe('not-authentic')
      }
      expect(await refusal(pair(store())[0].get(id))).toBe('not-authentic')
      await expect(one.update(id, adding('x'.repeat(3_000)))).rejects.toThrow('at most 3900')
      expect((await one.get(id))?.data).toEqual(ann)
    })

    it('SS-6: a token of an older secret is read and replaced', async () => {
      const [old, rotated] = pair(store(), store([newSecret, secret]))
      const { id } = await old.create(ann)
      const next = await idOf(rotated.get(id))
      expect((await rotated.get(next))?.data).toEqual(ann)
      expect(await refusal(old.get(next))).toBe('not-authentic')
    })

    it('SS-6, SS-7: the server forgets data that the client has, and a replay ends the session', async () => {
      const [one] = pair(store())
      const stolen = await one.create(ann)
      let id = await idOf(one.update(stolen.id, adding('soap')))
      for (const _ of [1, 2]) {
        expect((await one.get(stolen.id))?.data.cart).toEqual(['soap'])
        nowMs += touchMs
        id = await idOf(one.get(id))
      }
      const kept = await (await nodes[0]?.port('records'))?.list(`session:${one.name}`, {
        limit: 1,
      })
      expect(kept?.[0]?.value).not.toContain('soap')
      expect((await one.get(id))?.data.cart).toEqual(['soap'])
      expect(await refusal(one.get(stolen.id))).toBe('replayed')
      expect(await one.get(id)).toBeUndefined()
    })
  })

  it('SS-7: others can verify a JWT, and we accept no other algorithm, key, issuer or time', async () => {
    const [one] = pair(tokenStores.jwt())
    const { id } = await one.create(ann)
    const key = Buffer.from(secret)
    expect((await jwtVerify(id, key, { currentDate: new Date(nowMs) })).payload.sub).toBe('ann')
    const signed = (header: object, claims: object) =>
      new SignJWT({ ...decodeJwt(id), ...claims })
        .setProtectedHeader({ ...decodeProtectedHeader(id), alg: 'HS256', ...header })
        .sign(key)
    expect(await one.get(await signed({}, {}))).toBeDefined()
    const forged = [
      new UnsecuredJWT(decodeJwt(id)).encode(),
      ...[{ alg: 'HS512' }, { kid: '../key' }, { typ: 'JWT' }].map((header) => signed(header, {})),
      ...[{ iss: 'eve' }, { exp: undefined }, { nbf: nowMs }].map((claims) => signed({}, claims)),
    ]
    for (const token of forged) expect(await refusal(one.get(await token))).toBe('not-authentic')
    nowMs += 7_200_000
    expect(await refusal(one.get(id))).toBe('expired')
  })
})

for (const engine of ['redis', 'postgres'] as const) {
  engineSuiteWith(describe, { controlled: true })(engine, `on ${engine}`, () => {
    let server: EngineServer
    useEngine(async () => {
      if (engine === 'redis') {
        server = await redisServer({ appendfsync: 'always' })
        const client = new Redis(server.url).on('error', () => {})
        return [redis(client), () => server.stop().then(() => client.disconnect())]
      }
      server = await postgresServer()
      const pool = new Pool({ connectionString: server.url }).on('error', () => {})
      return [postgres(pool), () => pool.end().then(() => server.stop())]
    })
    cases()

    it('SS-1, SS-2: a pause and a kill of the server lose no confirmed change and no logout', async () => {
      const [one, other] = pair(central())
      const [ended, { id }] = [await one.create(ann), await one.create({ cart: [] })]
      await one.deleteAll('ann')
      const add = (item: number) =>
        (item % 2 ? one : other).update(id, adding(item)).then(() => 'confirmed', outcomeOf)
      await server.pause()
      const changes = Array.from({ length: 10 }, (_, item) => add(item))
      await new Promise((resolve) => setTimeout(resolve, 200))
      server.resume()
      await Promise.race(changes)
      await server.kill()
      await server.restart()
      const outcomes = await Promise.all(changes)
      const read = async () => {
        const { cart = ['lost'] } = (await one.get(id))?.data ?? {}
        return cart.filter((item) => outcomes[item as number] !== 'unknown').toSorted()
      }
      const confirmed = outcomes.flatMap((outcome, item) => (outcome === 'confirmed' ? item : []))
      await expect.poll(read, patiently).toEqual(confirmed)
      await expect
        .poll(() => refusal(other.get(ended.id)), patiently)
        .toMatch(/^(logged-out|unknown)$/)
    })
  })
}
