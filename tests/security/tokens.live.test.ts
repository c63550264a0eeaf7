/** Identities from tokens and certificates, on real connections. */
import { exportJWK, generateKeyPair, UnsecuredJWT } from 'jose'
import { expect, it } from 'vitest'
import { nodeRuntime } from '../../src/api/runtime/nodejs.ts'
import { bearerTokens, client, serve } from '../../src/api/services.ts'
import { certificateAuthority } from '../../src/api/testing/engines.ts'
import { holdfast } from '../../src/index.ts'
import { until } from '../../src/testing/engines/until.ts'
import { ownSqlite } from './databases.ts'
import { damagedCopies } from './fuzzing.ts'
import { bank, bearer, claims, handlers, jwk, trusted } from './issuer.ts'

const tokens = bearerTokens(trusted)
const verify = (authorization: string) => tokens.verify(authorization, Date.now())
const stranger = await generateKeyPair('ES256')
const authority = certificateAuthority()
const times = { timeoutMs: 60_000 }
const as = async (changed: object) => ({ headers: { authorization: await bearer(changed) } })
const refusal = (access: string) => ({
  code: 'refused',
  outcome: 'not-applied',
  details: { access },
})

it.each([
  ['has expired', bearer({ exp: 1_000 })],
  ['never expires', bearer({ exp: undefined })],
  ['is not valid yet', bearer({ nbf: claims.exp })],
  ['is of another issuer', bearer({ iss: 'https://other.example' })],
  ['is for another audience', bearer({ aud: 'other' })],
  ['names nobody', bearer({ sub: undefined })],
  ['would write a line of its own into a log', bearer({ sub: 'ada\nroot' })],
  ['is too long', bearer({ more: 'x'.repeat(8_000) })],
  [
    'brings its own key',
    bearer({}, stranger.privateKey, { jwk: await exportJWK(stranger.publicKey) }),
  ],
  ['names an unknown key', bearer({}, stranger.privateKey, { kid: '../key' })],
  [
    'uses the public key as a secret',
    bearer({}, Buffer.from(JSON.stringify(jwk)), { alg: 'HS256' }),
  ],
  ['has no signature', `Bearer ${new UnsecuredJWT(claims).encode()}AA`],
])('SC-4: a token is refused that %s', async (_, authorization) => {
  expect(await verify(await authorization)).toEqual({ reason: expect.any(String) })
})

it('SC-9: no damaged token is accepted, and none throws', async () => {
  const good = await bearer({ scope: 'read pay' })
  expect(await verify(good)).toEqual({ subject: 'ada', scopes: ['read', 'pay'] })
  const parts = good.slice(7).split('.')
  const damaged: string[] = []
  for (const [index, part] of parts.entries()) {
    for (const bytes of await damagedCopies(Buffer.from(part, 'base64url'), 400))
      damaged.push(parts.with(index, bytes.toString('base64url')).join('.'))
  }
  for (const bytes of await damagedCopies(Buffer.from(`${parts[0]}.${parts[1]}.`), 400)) {
    damaged.push(bytes.toString('latin1') + parts[2])
  }
  for (const token of damaged)
    expect(await verify(`Bearer ${token}`), token).toHaveProperty('reason')
})

it('SC-3, SC-7: a token has its own rights, not those of its connection or of a service of its name', async () => {
  await using own = await ownSqlite()
  const events: unknown[] = []
  const observe = [{ event: (...event: unknown[]) => void events.push(event) }]
  const tls = authority.issue(['order', 'bank'])
  await using node = holdfast({ namespace: 'shop', tls, observe, ...own.engines })
  const allow = { read: ['token:*'], pay: ['order', 'token:bob', 'scope:pay'] }
  serve(node, bank, handlers, { tokens, allow })
  await node.start()
  const { read, pay, wipe } = client(node, bank, times)
  expect(await pay()).toBe('order')
  expect(await pay(undefined, await as({ scope: 'read pay' }))).toBe('token:ada')
  for (const sub of ['ada', 'bob']) {
    expect(await read(undefined, { id: 'same', ...(await as({ sub })) })).toBe(`token:${sub}`)
  }
  expect(await pay(undefined, await as({ sub: 'bob' }))).toBe('token:bob')
  for (const changed of [{ sub: 'order' }, { sub: 'scope:pay' }, { scope: 'payroll' }]) {
    await expect(pay(undefined, await as(changed))).rejects.toMatchObject(refusal('forbidden'))
  }
  await expect(read()).rejects.toMatchObject(refusal('forbidden'))
  await expect(wipe(undefined, await as({}))).rejects.toMatchObject(refusal('forbidden'))
  await expect(pay(undefined, await as({ exp: 1 }))).rejects.toMatchObject(
    refusal('unauthenticated'),
  )
  expect(JSON.stringify(events)).toContain('ERR_JWT_EXPIRED')
  expect(JSON.stringify(events)).not.toContain('eyJ')
})

it('SC-1: without a token nobody calls, and without the keys a call is not applied', async () => {
  await using own = await ownSqlite()
  await using node = holdfast({ namespace: 'shop', observe: [], ...own.engines })
  expect(() => serve(node, bank, handlers, { tokens, allow: { read: ['ada'] } })).toThrow(
    'expected "token:ada"',
  )
  const away = bearerTokens({ ...trusted, keys: () => Promise.reject(new Error('no route')) })
  serve(node, bank, handlers, { tokens: away, allow: { read: ['token:*'] } })
  await node.start()
  const { read } = client(node, bank, { ...times, attemptsMax: 1 })
  await expect(read()).rejects.toMatchObject(refusal('unauthenticated'))
  await expect(read(undefined, await as({}))).rejects.toMatchObject({ code: 'unavailable' })
})

it('SC-2: a connection ends with its certificate, and a caller with a new one loses no call', async () => {
  await using own = await ownSqlite()
  await using real = nodeRuntime()
  const hourMs = 3_600_000
  // OpenSSL accepts the first certificate. By the server's own clock it is over afterwards.
  const runtime = { ...real, clock: { ...real.clock, wallMs: () => Date.now() + 2 * hourMs } }
  const options = { namespace: 'shop', observe: [], ...own.engines }
  await using server = holdfast({ ...options, runtime, tls: authority.issue(['bank']) })
  serve(server, bank, handlers, { allow: { read: ['first', 'second'] } })
  await server.start()
  let tls = authority.issue(['first'], { validUntil: new Date(Date.now() + hourMs) })
  await using node = holdfast({ ...options, runtime, tls: () => tls })
  const { read } = client(node, bank, times)
  expect(await read()).toBe('first')
  tls = authority.issue(['second'])
  const changed = () => read().then((caller) => caller !== 'first' && caller, String)
  expect(await until('it has connected again', 60_000, changed)).toBe('second')
})
