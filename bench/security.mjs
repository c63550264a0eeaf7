// What do encryption, the audit log and tokens cost? Each beside a peer and its floor.
//
//   node bench/security.mjs
//
// One process, 32 callers at once, values of 1 KiB, SQLite in a temporary folder (the audit log in
// memory, so no disk hides its cost). Medians of alternating rounds; one JSON line per contestant.
// By a profile, encryption is bound by Node's cipher objects and an append by its three statements.
import { createCipheriv, createDecipheriv, KeyObject, randomBytes, verify } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { holdfast } from 'holdfast'
import { auditLog } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { queue } from 'holdfast/messaging'
import { bearerTokens } from 'holdfast/services'
import * as jose from 'jose'

const [rounds, roundMs, callers] = [5, 400, 32]
const median = (values) => Math.round(values.toSorted((a, b) => a - b)[values.length >> 1])
const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
const text = 'x'.repeat(1_024)
const key = randomBytes(32)
const own = new DatabaseSync(':memory:')
const [plain, secured] = [undefined, [key.toString('hex')]].map((secrets, index) => {
  const otherwise = sqlite(join(folder, `${index}.db`))
  return holdfast({ namespace: 'bench', secrets, otherwise, database: sqlite(own) })
})
const [plainOrders, securedOrders] = [queue(plain, 'orders'), queue(secured, 'orders')]
const refunds = auditLog(secured, 'refunds')
await Promise.all([plain.start(), secured.start()])

function bareCipher() {
  const nonce = randomBytes(12)
  const cipher = createCipheriv('aes-256-gcm', key, nonce)
  const bytes = Buffer.concat([cipher.update(text), cipher.final()])
  const decipher = createDecipheriv('aes-256-gcm', key, nonce).setAuthTag(cipher.getAuthTag())
  return decipher.update(bytes).toString() + decipher.final()
}
const webKey = await crypto.subtle.importKey('raw', key, 'AES-GCM', false, ['encrypt', 'decrypt'])
async function jwe() {
  const sealed = new jose.CompactEncrypt(Buffer.from(text))
  sealed.setProtectedHeader({ alg: 'dir', enc: 'A256GCM' })
  return jose.compactDecrypt(await sealed.encrypt(webKey), webKey)
}
const { encrypt, decrypt } = secured.encryption

own.exec('CREATE TABLE refund (entry TEXT)')
const insert = own.prepare('INSERT INTO refund VALUES (?)')
const committed = (work) => () => {
  own.exec('BEGIN IMMEDIATE')
  work()
  own.exec('COMMIT')
}

const { publicKey, privateKey } = await jose.generateKeyPair('ES256')
const claims = new jose.SignJWT({ iss: 'login', aud: 'shop', sub: 'ada' }).setExpirationTime('1h')
const token = await claims.setProtectedHeader({ alg: 'ES256' }).sign(privateKey)
const expected = { issuer: 'login', audience: 'shop' }
const tokens = bearerTokens({ ...expected, keys: { keys: [await jose.exportJWK(publicKey)] } })
const [head, body, signature] = token.split('.')
const bareKey = { key: KeyObject.from(publicKey), dsaEncoding: 'ieee-p1363' }
const bareSignature = () =>
  verify('sha256', Buffer.from(`${head}.${body}`), bareKey, Buffer.from(signature, 'base64url'))
async function identify() {
  const { reason } = await tokens.verify(`Bearer ${token}`, Date.now())
  if (reason !== undefined) throw new Error(reason)
}

const contestants = [
  ['encrypt and decrypt', 'node:crypto (floor)', bareCipher],
  ['encrypt and decrypt', 'jose, JWE', jwe],
  ['encrypt and decrypt', 'holdfast', () => decrypt(encrypt(text, ['a']), ['a'])],
  ['send to a queue', 'without secrets (floor)', () => plainOrders.send(text)],
  ['send to a queue', 'holdfast', () => securedOrders.send(text)],
  ['append', 'one INSERT (floor)', committed(() => insert.run('{"by":"ada"}'))],
  ['append', 'holdfast', committed(() => refunds.append(own, { by: 'ada' }))],
  ['verify a token', 'node:crypto (floor)', bareSignature],
  ['verify a token', 'jose', () => jose.jwtVerify(token, publicKey, expected)],
  ['verify a token', 'holdfast', identify],
].map(([measure, name, run]) => ({ measure, name, run, rates: [], costs: [] }))

for (let round = 0; round < rounds; round++) {
  for (const { run, rates, costs } of contestants) {
    const [startedMs, before] = [performance.now(), process.cpuUsage()]
    let count = 0
    for (; performance.now() - startedMs < roundMs; count += callers) {
      await Promise.all(Array.from({ length: callers }, run))
    }
    const { user, system } = process.cpuUsage(before)
    rates.push((count * 1e3) / (performance.now() - startedMs))
    costs.push((user + system) / count)
  }
}
for (const { measure, name, rates, costs } of contestants) {
  console.log(
    JSON.stringify({ measure, name, perSecond: median(rates), processorUs: median(costs) }),
  )
}
await Promise.all([plain.stop(), secured.stop()])
rmSync(folder, { recursive: true })
