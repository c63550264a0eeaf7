import { Webhook as Signer } from 'standardwebhooks'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import {
  signedHeaders,
  verifyWebhook,
} from '../../../../src/features/messaging/webhook/signature.ts'

const [secret, older, strange] = ['A', 'B', 'C'].map((letter) => `whsec_${letter.repeat(32)}`)
const secrets = [secret ?? '', older ?? '']
const body = '{"type":"a","data":1}'

/** Receivers have the clock of their machine. */
const nowMs = Date.UTC(2026, 11, 17)
beforeEach(() => void vi.setSystemTime(nowMs))
afterEach(() => void vi.useRealTimers())

const request = (headers: Readonly<Record<string, string>>, text = body) =>
  new Request('https://shop.example/hooks', { method: 'POST', headers, body: text })

it('BN-2: a receiver accepts the old and the new secret, and hears id and body', async () => {
  for (const known of secrets) {
    const received = await verifyWebhook(request(signedHeaders([known], 'order-7', nowMs, body)), {
      secrets,
    })
    expect(received).toMatchObject({ id: 'order-7', body: { type: 'a', data: 1 } })
    expect(Math.abs(received.sentAt.getTime() - nowMs)).toBeLessThan(1_000)
  }
  // Any library of standardwebhooks.com reads it.
  expect(new Signer(secret ?? '').verify(body, signedHeaders(secrets, 'a', nowMs, body))).toEqual({
    type: 'a',
    data: 1,
  })
})

it('BN-2: another body, id, time or secret is refused, and so is what is older than 5 minutes', async () => {
  const good = signedHeaders(secrets, 'order-7', nowMs, body)
  const wrong = [
    request(good, `${body} `),
    request({ ...good, 'webhook-id': 'order-8' }),
    request({ ...good, 'webhook-timestamp': String(Math.floor(nowMs / 1_000) + 1) }),
    request(signedHeaders([strange ?? ''], 'order-7', nowMs, body)),
    request(signedHeaders(secrets, 'order-7', nowMs - 301_000, body)),
    request({}),
  ]
  for (const one of wrong)
    await expect(verifyWebhook(one, { secrets })).rejects.toThrow(/failed verification/)
})

it('a secret that is none is refused, and not shown', async () => {
  const sending = verifyWebhook(request({}), { secrets: ['hunter2'] })
  await expect(sending).rejects.toThrow(/no valid secret at index 0/)
  await expect(sending).rejects.not.toThrow(/hunter2/)
})

it('a signed body that is not JSON is genuine, whichever secret signed it', async () => {
  const form = 'order=7&status=paid'
  for (const secret of secrets) {
    const signed = request(signedHeaders([secret], 'order-7', nowMs, form), form)
    expect(await verifyWebhook(signed, { secrets })).toMatchObject({ body: form })
  }
})

it('reads no body without the headers, and at most 16 MiB with them', async () => {
  let pulled = 0
  const endless = (headers: Readonly<Record<string, string>>) => {
    const pull = (controller: ReadableStreamDefaultController) => {
      pulled += 1
      if (pulled > 40) controller.close()
      else controller.enqueue(new Uint8Array(1_048_576))
    }
    const stream = new ReadableStream({ pull }, { highWaterMark: 0 })
    const init = { method: 'POST', headers, body: stream, duplex: 'half' } as const
    return verifyWebhook(new Request('https://shop.example/hooks', init), { secrets })
  }
  const signed = signedHeaders(secrets, 'a', nowMs, body)
  await expect(endless({})).rejects.toThrow('no header webhook-id')
  await expect(endless({ ...signed, 'content-length': '16777217' })).rejects.toThrow('is over')
  expect(pulled).toBe(0)
  await expect(endless(signed)).rejects.toThrow('its body is over 16777216 bytes')
  expect(pulled).toBe(17)
})

it('accepts a payload of 1,000 levels, and no more', async () => {
  const verify = (depth: number) => {
    const text = `{"data":${'['.repeat(depth)}${']'.repeat(depth)}}`
    return verifyWebhook(request(signedHeaders(secrets, 'a', nowMs, text), text), { secrets })
  }
  expect((await verify(1_000)).id).toBe('a')
  await expect(verify(1_001)).rejects.toThrow('nested more than 1000 levels')
})

/** A `Request` and the bare bytes, both with a valid signature. */
function signedRequests(bytes) {
  const headers = new Headers(signedHeaders(secrets, 'a', nowMs, ''))
  headers.set('webhook-signature', new Signer(secret).sign('a', new Date(nowMs), bytes))
  return [request(headers, bytes), { headers, body: bytes }]
}

it('verifies the raw bytes of a body with a byte order mark', async () => {
  for (const received of signedRequests(Buffer.from('\ufeff"café"')))
    expect((await verifyWebhook(received, { secrets })).body).toBe('café')
})

it('refuses a signed body that is not UTF-8', async () => {
  for (const received of signedRequests(Buffer.from('"café"', 'latin1')))
    await expect(verifyWebhook(received, { secrets })).rejects.toThrow('is not UTF-8')
})
