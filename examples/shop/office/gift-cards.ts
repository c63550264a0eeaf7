/**
 * Gift cards by TCC. Accounts and cards are in two services, and money must leave one exactly if it reaches the other. A
 * saga would not do: it could not take back a credit that was spent meanwhile.
 */
import { limiter, tokenBucket } from 'holdfast/resilience'
import { client, type Handlers } from 'holdfast/services'
import { remoteBranch, tcc } from 'holdfast/transactions'
import {
  account,
  type GiftRequest,
  type giftCards,
  type Leg,
  payment,
} from '../shared/contracts.ts'
import { callOptions } from '../shared/shop-node.ts'
import type { Office } from './start.ts'
import { cardRate } from './tables.ts'

export function giftCardHandlers({
  node,
  database,
  retention,
}: Office): Handlers<(typeof giftCards)['procedures']> {
  const { wallMs } = node.runtime.clock
  const attempts = limiter(node, 'gift-cards', { rate: tokenBucket(cardRate), outage: 'refuse' })
  const accounts = client(node, account, callOptions).transfer
  const cards = client(node, payment, callOptions).transfer
  const options = { ttlMs: 4_000, ...retention }
  const transfer = tcc<GiftRequest>(node, 'gift-card', { version: 2, ...options })
    .step('account', { input: accountLeg, remote: remoteBranch(accounts) })
    .step('card', { input: cardLeg, remote: remoteBranch(cards) })
  return {
    async transfer({ requestId: id, ...asked }, { signal }) {
      // A repeat guesses nothing, and must learn how the first request ended.
      if ((await transfer.find(id)) === undefined) {
        const askedAtMs = Math.floor(wallMs())
        const { allowed, retryAfterMs } = await attempts.take(asked.userId)
        if (!allowed) return { status: 'limited', retryAfterMs }
        const sql = 'INSERT INTO card_attempt VALUES (?1, ?2, ?3)'
        const parameters = [asked.userId, askedAtMs, Math.ceil(wallMs())]
        await database.run({ statements: [{ sql, parameters }] })
      }
      const end = await transfer.run(asked, { id, signal })
      if (end.status === 'committed') return { status: 'confirmed' }
      return { status: 'rejected', reason: end.reason }
    },
  }
}

function cardLeg({ action, code, amountCents }: GiftRequest): Leg {
  return { wallet: code, cents: action === 'load' ? amountCents : -amountCents }
}

function accountLeg(asked: GiftRequest): Leg {
  return { wallet: asked.userId, cents: -cardLeg(asked).cents }
}
