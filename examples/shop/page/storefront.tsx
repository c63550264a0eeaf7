/** The customers' side of the page: orders, gift cards, and a crowd that orders by itself. */
import { signal } from '@preact/signals'
import { useEffect, useState } from 'preact/hooks'
import type { CatalogueEntry } from '../gateway/catalogue.ts'
import { descriptionOf, priceCents, skus } from '../shared/catalog.ts'
import type { OrderEnd } from '../shared/contracts.ts'
import { Actions, money, OrderLink, Panel } from './parts.tsx'
import { ask, askOnce } from './requests.ts'

export const isCrowded = signal(false)
export const crowdOrders = signal(0)
const below = (limit: number): number => Math.floor(Math.random() * limit)
/** A browser has six connections, and the panels need some. */
const underWayMax = 3
let underWay = 0

type Placed = Partial<OrderEnd> & { orderId: string }

export const order = (userId: string, sku: string) =>
  askOnce<Placed>('orders', { userId, items: [{ sku, quantity: 1 }] })

/** Of three habits, for the segments to find: regulars, bulk buyers, and occasional customers. */
async function visit(): Promise<void> {
  if (!isCrowded.value || underWay >= underWayMax) return
  const habit = below(10)
  const user = habit < 5 ? 2 + below(15) : habit < 6 ? 17 + below(15) : 32 + below(69)
  underWay += 1
  const items = [{ sku: skus[below(100)], quantity: (habit === 5 ? 8 : 1) + below(2) }]
  const end = await ask<Placed>('orders', { userId: `u${user}`, items }).catch(() => undefined)
  underWay -= 1
  if (end?.status === 'confirmed') crowdOrders.value += 1
}
setInterval(visit, 50)

export async function sentenceOf({ status, reason }: Partial<OrderEnd>): Promise<string> {
  if (status === undefined) return 'Accepted, and still under way.'
  if (status === 'rejected') return `Rejected: ${reason?.replaceAll('-', ' ')}.`
  const account = await ask<{ balanceCents: number }>('accounts/u1').catch(() => undefined)
  return account ? `Confirmed. You have ${money(account.balanceCents)}.` : 'Confirmed.'
}

export async function buy(userId: string, sku: string) {
  const end = await order(userId, sku)
  const isUnknown = userId === 'nobody' && end.reason === 'insufficient-funds'
  return (
    <>
      {isUnknown ? 'Rejected: no account to pay from.' : await sentenceOf(end)}{' '}
      <OrderLink id={end.orderId} label="See order" />
    </>
  )
}

function Availability({ sku }: { readonly sku: string }) {
  const [text, setText] = useState('Looking it up')
  useEffect(() => {
    ask<CatalogueEntry>(`catalogue/${sku}`).then(
      ({ inStock }) => setText(inStock ? 'In stock' : 'Sold out'),
      () => setText('Stock unknown'),
    )
  }, [sku])
  return (
    <p>
      {text} (
      <a href="/#/caches/catalogue" target="console">
        cached
      </a>
      )
    </p>
  )
}

export function Checkout() {
  const [sku, setSku] = useState('sku-001')
  return (
    <Panel title="Checkout" by={['saga, outbox', 'transactions']}>
      <p>
        An order reserves the goods, holds the money and takes both, or undoes it all. The payment
        and the news of its sale are one write.
      </p>
      <select
        aria-label="Product"
        value={sku}
        onChange={({ currentTarget }) => setSku(currentTarget.value)}
      >
        {skus.map((one) => (
          <option key={one} value={one}>
            {descriptionOf(one).name}, {money(priceCents(one))}
          </option>
        ))}
      </select>
      <Availability key={sku} sku={sku} />
      <Actions
        actions={{ Buy: () => buy('u1', sku), 'Buy without an account': () => buy('nobody', sku) }}
      />
    </Panel>
  )
}

export function GiftCards() {
  const [code, setCode] = useState('HAPPY-BIRTHDAY')
  const transfer = (action: string, other = {}) =>
    askOnce<OrderEnd>('gift-cards', { action, code, userId: 'u1', amountCents: 2_500, ...other })
  async function guess(): Promise<string> {
    const ends = await Promise.allSettled(
      Array.from({ length: 20 }, (_, index) =>
        transfer('redeem', { userId: 'u2', code: `GUESS-${index}` }),
      ),
    )
    const limited = ends.filter(
      (end) => end.status === 'rejected' && end.reason.message.startsWith('429'),
    )
    return `The limiter stopped ${limited.length} of 20 guesses.`
  }
  return (
    <Panel title="Gift cards" by={['TCC, limiter', 'transactions']}>
      <p>
        Money moves between your account and a card in two services, or not at all. Each customer
        has five attempts, then one every two seconds.
      </p>
      <input
        aria-label="Code of the card"
        value={code}
        onInput={({ currentTarget }) => setCode(currentTarget.value)}
      />
      <Actions
        actions={{
          'Load $25': () => transfer('load').then(sentenceOf),
          'Redeem $25': () => transfer('redeem').then(sentenceOf),
          'Guess 20 codes': guess,
        }}
      />
    </Panel>
  )
}
