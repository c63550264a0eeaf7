/**
 * The shop's public API.
 */
import { z } from 'zod'
import {
  GiftRequest,
  type Limited,
  name,
  OrderRequest,
  RefundDecision,
  RefundRequest,
  waitMaxMs,
} from '../shared/contracts.ts'
import { bodyOf, HttpError, headerOf, type ShopApp, type ShopRequest, shopApp } from './http.ts'
import { ProductQuery } from './product-search.ts'
import type { ShopApi } from './shop-api.ts'

export function routes(api: ShopApi, app: ShopApp = shopApp()): ShopApp {
  app.post('/api/orders', (c) => place(api, c))
  app.get('/api/orders/:orderId', async (c) => {
    const orderId = text(c.req.param('orderId'))
    return c.json(found(`order "${orderId}"`, await api.read(orderId, waitMsOf(c))))
  })
  app.post('/api/orders/:orderId/cancel', async (c) => {
    return c.json({ asked: await api.cancel(text(c.req.param('orderId'))) })
  })
  app.get('/api/catalogue/:sku', async (c) => {
    const sku = text(c.req.param('sku'))
    return c.json(found(`sku "${sku}"`, await api.browse(sku)))
  })
  app.get('/api/inventory/:sku', async (c) => {
    const sku = c.req.param('sku')
    return c.json(found(`sku "${sku}"`, await api.level(sku)))
  })
  app.get('/api/accounts/:userId', async (c) => {
    const userId = c.req.param('userId')
    return c.json(found(`account "${userId}"`, await api.balance(userId)))
  })
  app.post('/api/gift-cards', async (c) => {
    const answer = await api.gift(parse(GiftRequest, await bodyOf(c)), requiredKey(c))
    return answer.status === 'limited' ? tooOften(c, answer) : c.json(answer)
  })
  app.post('/api/refunds', async (c) => {
    return c.json(await api.refund(parse(RefundRequest, await bodyOf(c)), requiredKey(c)), 202)
  })
  app.get('/api/refunds/:refundId', async (c) => {
    const refundId = text(c.req.param('refundId'))
    return c.json(found(`refund "${refundId}"`, await api.refunds.read({ refundId })))
  })
  app.get('/api/admin/refunds', async (c) => c.json(await api.refunds.pending(null)))
  app.post('/api/admin/refunds/:refundId/decision', async (c) => {
    const decision = parse(RefundDecision, await bodyOf(c))
    const refundId = text(c.req.param('refundId'))
    const refund = await api.refunds.decide({ refundId, ...decision })
    return c.json(found(`refund "${refundId}"`, refund), 202)
  })
  app.get('/api/search', async (c) => {
    const { category, scent } = c.req.queries()
    return c.json(await api.search(parse(ProductQuery, { ...c.req.query(), category, scent })))
  })
  app.get('/api/invariants', async (c) => c.json(await api.invariants()))
  app.post('/api/admin/stock', async (c) => {
    return c.json(await api.restock(parse(StockRequest, await bodyOf(c)), keyOf(c)))
  })
  app.post('/api/admin/accounts', async (c) => {
    const { userId, balanceCents: amountCents } = parse(DepositRequest, await bodyOf(c))
    return c.json(await api.deposit({ userId, amountCents }, keyOf(c)))
  })
  return app
}

const StockRequest = z.object({ sku: name, quantity: z.number().int().min(1).max(1_000_000) })
const DepositRequest = z.object({
  userId: name,
  balanceCents: z.number().int().min(1).max(1_000_000_000),
})

async function place(api: ShopApi, c: ShopRequest): Promise<Response> {
  const body = await bodyOf(c)
  const key = requiredKey(c)
  const answer = await api.place(parse(OrderRequest, body), key, waitMsOf(c))
  if (answer.status === 'limited') return tooOften(c, answer)
  if (answer.status === 'full') {
    throw new HttpError(429, 'limit-exceeded', 'not-applied', 'too many orders are under way')
  }
  const { orderId, end } = answer
  return end ? c.json({ orderId, ...end }) : c.json({ orderId }, 202)
}

/** `Prefer: wait=10` (RFC 7240): the answer comes when the order has ended, or after so many seconds. */
function waitMsOf(c: ShopRequest): number {
  const [, seconds = '0'] = /(?:^|[,;\s])wait=(\d{1,3})\b/.exec(headerOf(c, 'prefer') ?? '') ?? []
  return Math.min(waitMaxMs, Number(seconds) * 1_000)
}

export function found<Body>(subject: string, body: Body | null): Body {
  if (body === null) throw new HttpError(404, 'not-found', 'invalid', `there is no ${subject}`)
  return body
}

export function requiredKey(c: ShopRequest): string {
  const key = keyOf(c)
  if (key === undefined) {
    throw new HttpError(400, 'missing-key', 'invalid', 'header Idempotency-Key is missing')
  }
  return key
}

function tooOften(c: ShopRequest, { retryAfterMs }: Limited): Response {
  const seconds = Math.max(1, Math.ceil(retryAfterMs / 1_000))
  const message = `this customer asks too often; come back in ${seconds} s`
  const error = { code: 'limit-exceeded', message, outcome: 'not-applied' }
  return c.json({ error }, 429, { 'retry-after': String(seconds) })
}

function keyOf(c: ShopRequest): string | undefined {
  const key = headerOf(c, 'idempotency-key')
  if (key === undefined || key.trim() === '') return undefined
  if (key.length <= 200) return key
  throw new HttpError(
    400,
    'invalid-key',
    'invalid',
    'header Idempotency-Key is over 200 characters',
  )
}

export function text(value: string): string {
  if (/^[^\p{C}]{1,100}$/u.test(value) && value.trim() !== '') return value
  throw new HttpError(404, 'not-found', 'invalid', 'an id has 1 to 100 printable characters')
}

export function parse<Output>(schema: z.ZodType<Output>, body: unknown): Output {
  const result = schema.safeParse(body)
  if (result.success) return result.data
  const [issue] = result.error.issues
  const where = issue?.path.join('.') || 'body'
  throw new HttpError(400, 'malformed', 'invalid', `${where}: ${issue?.message}`)
}
