/** Tokens that are verified against the key set of an issuer on loopback. */
import type { ServerResponse } from 'node:http'
import { expect, it, vi } from 'vitest'
import { client, type JwksOptions, jwks, serve } from '../../src/api/services.ts'
import { errorText } from '../../src/core/errors/describe-error.ts'
import { holdfast } from '../../src/index.ts'
import { front, sendRequest } from '../features/services/gateway/fixture.ts'
import { ownSqlite } from './databases.ts'
import { identityProvider, signingKey } from './identity-provider.ts'
import { bank, handlers } from './issuer.ts'

const [rsa, first, second, third] = await Promise.all([
  signingKey('RS256', 'rsa'),
  signingKey('ES256', 'first'),
  signingKey('ES256', 'second'),
  signingKey('ES256', 'third'),
])
const startMs = 1_800_000_000_000
const accepted = { subject: 'ada' }
const unknownKey = { reason: 'ERR_JWKS_NO_MATCHING_KEY' }
const unavailable = { code: 'unavailable', outcome: 'not-applied' }
const down = (response: ServerResponse) => response.writeHead(503).end()

async function setUp(more: Partial<JwksOptions> = {}) {
  const provider = await identityProvider('/realm', first.jwk, rsa.jwk)
  const tokens = jwks({ issuer: provider.issuer, audience: 'shop', ...more })
  const verify = async (key: typeof first, afterMs = 0, claims = {}) =>
    tokens.verify(await key.bearer({ iss: provider.issuer, ...claims }), startMs + afterMs)
  return { provider, tokens, verify }
}

it('SS-7: RS256 and ES256 are accepted, and concurrent calls share one download', async () => {
  const { provider, verify } = await setUp()
  for (const found of await Promise.all([rsa, first, rsa, first].map((key) => verify(key))))
    expect(found).toMatchObject(accepted)
  expect(await verify(first, 599_999)).toMatchObject(accepted)
  expect(provider.downloads).toBe(1)
})

it('SS-7: issuer, audience, expiry, signature and algorithm are checked', async () => {
  const { provider, verify, tokens } = await setUp({ algorithms: ['ES256'] })
  const reasons = await Promise.all([
    verify(first, 0, { iss: `${provider.issuer}/` }),
    verify(first, 0, { aud: ['other'] }),
    verify(first, 0, { aud: undefined, client_id: 'shop' }),
    verify(first, 0, { exp: startMs / 1_000 - 31 }),
    verify(await signingKey('ES256', 'first')),
    verify(rsa),
    tokens.verify(undefined, startMs),
  ])
  expect(reasons.map((found) => 'reason' in found && found.reason)).toEqual([
    'ERR_JWT_CLAIM_VALIDATION_FAILED: iss',
    'ERR_JWT_CLAIM_VALIDATION_FAILED: aud',
    'ERR_JWT_CLAIM_VALIDATION_FAILED: aud',
    'ERR_JWT_EXPIRED: exp',
    'ERR_JWS_SIGNATURE_VERIFICATION_FAILED',
    'ERR_JOSE_ALG_NOT_ALLOWED',
    'no bearer token',
  ])
})

it('SS-7: a new key works at once, unknown keys cause one download per cooldown, and a withdrawn key expires', async () => {
  const { provider, verify } = await setUp()
  await verify(first)
  provider.keys = [first.jwk, second.jwk]
  for (const found of await Promise.all([verify(second, 1), verify(second, 1)]))
    expect(found).toMatchObject(accepted)
  for (let atMs = 2; atMs < 30_000; atMs += 3_000)
    expect(await verify(third, atMs)).toEqual(unknownKey)
  expect(provider.downloads).toBe(2)
  expect(await verify(third, 30_001)).toEqual(unknownKey)
  expect(provider.downloads).toBe(3)
  provider.keys = [second.jwk]
  expect(await verify(first, 630_000)).toMatchObject(accepted)
  expect(await verify(first, 630_001)).toEqual(unknownKey)
  expect(provider.downloads).toBe(4)
})

it('SS-7: cached keys bridge an outage for staleMs, and an unknown key is then unavailable', async () => {
  const { provider, verify } = await setUp()
  await verify(first)
  provider.fault = down
  expect(await verify(first, 600_000)).toMatchObject(accepted)
  await expect(verify(second, 600_001)).rejects.toMatchObject(unavailable)
  expect(await verify(first, 600_002)).toMatchObject(accepted)
  expect(provider.downloads).toBe(2)
  await expect(verify(first, 4_200_000)).rejects.toMatchObject(unavailable)
  provider.fault = undefined
  await expect(verify(first, 4_200_999)).rejects.toMatchObject(unavailable)
  expect(provider.downloads).toBe(3)
  expect(await verify(first, 4_201_000)).toMatchObject(accepted)
})

it.each<[string, (response: ServerResponse) => unknown, string]>([
  ['fails', down, 'status is 503'],
  ['drops the connection', (response) => response.destroy(), 'fetch failed'],
  ['redirects', (response) => response.writeHead(302, { location: '/' }).end(), 'status is 302'],
  ['sends a web page', (response) => response.end('<html>'), 'JSON'],
  ['sends other JSON', (response) => response.end('{}'), 'Key Set malformed'],
  ['sends too much', (response) => response.end(' '.repeat(1_100_000)), 'more than 1048576'],
  ['stalls', (response) => response.write('{'), 'timeout'],
])('an issuer that %s is unavailable, with the cause', async (name, fault, cause) => {
  const { provider, verify } = await setUp({ timeoutMs: name === 'stalls' ? 100 : 60_000 })
  provider.fault = fault
  const error = await verify(first).catch((thrown: unknown) => thrown)
  expect(error).toMatchObject(unavailable)
  expect(errorText(error)).toContain(cause)
})

it('discovery names the exact issuer, and url skips it', async () => {
  const { issuer, url } = await identityProvider('/', first.jwk)
  const options = { issuer: issuer.slice(0, -1), audience: 'shop' }
  const token = await first.bearer({ iss: options.issuer })
  expect(await jwks(options).verify(token, startMs).catch(errorText)).toContain(
    `names the issuer "${issuer}"`,
  )
  const direct = jwks({ ...options, url: new URL(url) })
  expect(await direct.verify(token, startMs)).toMatchObject(accepted)
})

it('a token without a kid is tried with each key of a static set', async () => {
  const [old, next, other] = await Promise.all([1, 2, 3].map(() => signingKey('ES256')))
  const keys = { keys: [old?.jwk ?? {}, next?.jwk ?? {}] }
  const tokens = jwks({ issuer: 'login', audience: 'shop', keys })
  const verify = async (key: typeof old) =>
    tokens.verify(await key?.bearer({ iss: 'login' }), startMs)
  expect([await verify(old), await verify(next)]).toMatchObject([accepted, accepted])
  expect(await verify(other)).toEqual({ reason: 'ERR_JWS_SIGNATURE_VERIFICATION_FAILED' })
})

it.each([
  {
    name: 'Auth0',
    path: '/',
    options: { scopeClaims: ['scope', 'permissions', 'https://shop.example/roles'] },
    claims: {
      aud: ['shop', 'https://tenant.example/userinfo'],
      scope: 'openid read',
      permissions: ['read', 'pay'],
      'https://shop.example/roles': ['Store owner'],
    },
    scopes: ['openid', 'read', 'pay', 'Store owner'],
    refused: { aud: 'web-client' },
  },
  {
    name: 'Keycloak',
    path: '/realms/shop',
    options: {
      claims: { typ: 'Bearer' },
      scopeClaims: ['realm_access.roles', 'resource_access.shop.api.roles'],
    },
    claims: {
      aud: ['shop', 'account'],
      typ: 'Bearer',
      realm_access: { roles: ['read'] },
      resource_access: { 'shop.api': { roles: ['pay'] }, account: { roles: ['wipe'] } },
    },
    scopes: ['read', 'pay'],
    refused: { typ: 'ID' },
  },
  {
    name: 'Cognito',
    path: '/eu-west-1_example',
    options: {
      audienceClaim: 'client_id' as const,
      claims: { token_use: 'access' },
      scopeClaims: ['scope', 'cognito:groups'],
    },
    claims: {
      aud: undefined,
      client_id: 'shop',
      token_use: 'access',
      scope: 'shop/pay',
      'cognito:groups': ['staff'],
    },
    scopes: ['shop/pay', 'staff'],
    refused: { client_id: 'other', aud: 'shop' },
  },
  {
    name: 'Entra',
    path: '/tenant/v2.0',
    options: { audience: ['api://shop', 'shop'] },
    claims: { scp: 'Orders.Read Orders.Write', roles: ['Admin'], tid: 'tenant' },
    scopes: ['Orders.Read', 'Orders.Write'],
    refused: { aud: 'graph' },
  },
])('an access token in the form of $name', async ({ path, options, claims, scopes, refused }) => {
  const encryption = { ...rsa.jwk, kid: 'encryption', use: 'enc', alg: 'RSA-OAEP' }
  const { issuer } = await identityProvider(path, encryption, rsa.jwk)
  const tokens = jwks({ issuer, audience: 'shop', ...(options as Partial<JwksOptions>) })
  const verify = async (more: object) =>
    tokens.verify(await rsa.bearer({ iss: issuer, ...claims, ...more }), startMs)
  expect(await verify({})).toMatchObject({ subject: 'ada', scopes, claims: { iss: issuer } })
  expect(await verify(refused)).toEqual({ reason: expect.stringContaining('CLAIM_VALIDATION') })
})

it.each<[object, string]>([
  [{ issuer: 'login' }, 'or the option url or keys'],
  [{ issuer: 'http://login.example' }, 'issuer of jwks does not use TLS'],
  [{ url: 'http://login.example/keys' }, 'url of jwks does not use TLS'],
  [{ audience: undefined }, 'audience of jwks'],
  [{ audience: [] }, 'audience of jwks'],
  [{ algorithms: ['HS256'] }, 'an algorithm of jwks'],
  [{ algorithms: ['none'] }, 'an algorithm of jwks'],
  [{ claims: { tid: undefined } }, 'claims.tid'],
  [{ url: 'https://ada:secret@login.example/keys' }, 'without a user or password'],
  [{ url: 'https://login.example', keys: { keys: [first.jwk] } }, 'both url and keys'],
  [{ keys: { keys: [{ ...first.jwk, d: 'secret' }] } }, 'not public keys'],
])('the options %j are refused', (more, message) => {
  const create = () => jwks({ issuer: 'https://login.example', audience: 'shop', ...more })
  expect(create).toThrow(message)
  expect(create).not.toThrow('secret')
})

it('tls: false accepts a URL without TLS', () => {
  expect(() => jwks({ issuer: 'http://login.example', audience: 'shop', tls: false })).not.toThrow()
})

it('a service reports the outage of its issuer, and the recovery', async () => {
  const { provider, tokens } = await setUp({ cooldownMs: 0 })
  await using own = await ownSqlite()
  const events: string[] = []
  const observe = [{ event: (name: string) => void events.push(name) }]
  await using node = holdfast({ namespace: 'shop', observe, ...own.engines })
  serve(node, bank, handlers, { tokens, allow: { pay: ['scope:pay'] } })
  await node.start()
  const { pay } = client(node, bank, { timeoutMs: 60_000, attemptsMax: 1 })
  const authorization = await first.bearer({ iss: provider.issuer, scp: 'pay' })
  provider.fault = down
  await expect(pay(undefined, { headers: { authorization } })).rejects.toMatchObject(unavailable)
  provider.fault = undefined
  expect(await pay(undefined, { headers: { authorization } })).toBe('token:ada')
  expect(events.filter((name) => /^background|^callerRefused/.test(name))).toEqual([
    'backgroundFailed',
    'backgroundRecovered',
  ])
})

it('a gateway answers 503 while the issuer is down, and 401 only to a bad token', async () => {
  const { provider, tokens } = await setUp({ cooldownMs: 0 })
  const access = { tokens, allow: { read: ['token:*'] } }
  const { url } = await front([], {}, (node) => {
    serve(node, bank, handlers, access)
    return { routes: [{ service: bank, procedures: ['read'], timeoutMs: 600_000, ...access }] }
  })
  const statusOf = async (key: typeof first) => {
    const authorization = await key.bearer({ iss: provider.issuer })
    const headers = { 'content-type': 'application/json', authorization }
    return (await sendRequest(`${url}/bank/v1/read`, '{}', { headers })).status
  }
  provider.fault = down
  expect(await statusOf(first)).toBe(503)
  provider.fault = undefined
  expect([await statusOf(first), await statusOf(second)]).toEqual([200, 401])
})

it('once the issuer is known to be down, calls with cached keys do not wait for it', async () => {
  const { provider, verify } = await setUp({ timeoutMs: 60_000 })
  await verify(first)
  provider.fault = down
  await verify(first, 600_000)
  const waiting: ServerResponse[] = []
  provider.fault = (response) => waiting.push(response)
  expect(await verify(first, 630_000)).toMatchObject(accepted)
  await vi.waitFor(() => expect(waiting).toHaveLength(1), { timeout: 30_000 })
  waiting[0]?.end(JSON.stringify({ keys: [second.jwk] }))
  expect(await verify(second, 630_001)).toMatchObject(accepted)
})
