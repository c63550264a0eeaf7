/**
 * A test fixture: an issuer of tokens, and a service whose handlers answer with the name of their caller.
 */
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { type Call, procedure, service } from '../../src/api/services.ts'

const { privateKey, publicKey } = await generateKeyPair('ES256')
export const jwk = await exportJWK(publicKey)
export const trusted = { issuer: 'https://login.example', audience: 'shop', keys: { keys: [jwk] } }
export const claims = { iss: trusted.issuer, aud: 'shop', sub: 'ada', exp: 4_000_000_000 }

/** The header `authorization`, with these claims changed. */
export async function bearer(
  changed: object = {},
  key: Parameters<SignJWT['sign']>[0] = privateKey,
  header: object = {},
): Promise<string> {
  const token = new SignJWT({ ...claims, ...changed }).setProtectedHeader({
    alg: 'ES256',
    ...header,
  })
  return `Bearer ${await token.sign(key)}`
}

const named = procedure<void, string | undefined>()
export const bank = service('bank', { procedures: { read: named, pay: named, wipe: named } })
const who = (_: unknown, { caller }: Call) => caller
export const handlers = { read: who, pay: who, wipe: who }
