/**
 * Takes orders in: an order is accepted when its saga is born, and that is one write. The id follows from the customer's
 * key, so asking again joins the order that is there. Who begins an order knows first when it ends.
 */
import type { End, HoldfastNode } from 'holdfast'
import type { SqlDatabase } from 'holdfast/ports'
import type { Handlers } from 'holdfast/services'
import type { OrderEnd, OrderView, order } from '../shared/contracts.ts'
import type { PlaceOrder } from './place-order.ts'

export interface IntakeOptions {
  /** Orders under way that were begun here; then customers are asked to come back. */
  readonly underWayMax: number
}

export function intake(
  { runtime: { timers } }: HoldfastNode,
  place: PlaceOrder,
  database: SqlDatabase,
  { underWayMax }: IntakeOptions,
): Handlers<(typeof order)['procedures']> {
  /** Begun here and not ended, by order: each resolves at the end. */
  const underWay = new Map<string, Promise<OrderEnd | undefined>>()

  /** A node that stops ends the wait, and the order goes on elsewhere. */
  function follow(orderId: string): void {
    if (underWay.has(orderId)) return
    const end = place.wait(orderId).then(endOf, () => undefined)
    underWay.set(orderId, end)
    void end.then(() => underWay.delete(orderId))
  }

  async function endedWithin(orderId: string, waitMs: number): Promise<OrderEnd | undefined> {
    const end = underWay.get(orderId)
    if (end === undefined || waitMs === 0) return undefined
    return new Promise((resolve) => {
      const late = timers.schedule(waitMs, () => resolve(undefined))
      void end.then((ended) => {
        late.cancel()
        resolve(ended)
      })
    })
  }

  return {
    async place({ waitMs, ...placed }) {
      const { orderId } = placed
      if (underWay.size >= underWayMax && !underWay.has(orderId)) return { answer: 'full' }
      // A saga is forgotten after a week. A new one would have new branches, which would reserve again.
      const { status } = (await fromBook(database, orderId)) ?? { status: 'pending' }
      if (status !== 'pending' && (await place.find(orderId)) === undefined)
        return { answer: 'accepted', end: { status } }
      await place.begin(placed, { id: orderId })
      follow(orderId)
      const end = await endedWithin(orderId, waitMs)
      return { answer: 'accepted', ...(end && { end }) }
    },
    async read({ orderId, waitMs }) {
      await endedWithin(orderId, waitMs)
      return readOrder(place, database, orderId)
    },
    async cancel({ orderId }) {
      // An id that nobody has seen would be turned back before it comes.
      if ((await place.find(orderId)) === undefined) return false
      return place.cancel(orderId, 'cancelled by the customer')
    },
  }
}

/** The saga knows an order from its birth until a week after its end, and the book for ever, unless a retention is set. */
async function readOrder(
  place: PlaceOrder,
  database: SqlDatabase,
  orderId: string,
): Promise<OrderView | null> {
  const saga = await place.find(orderId)
  if (saga === undefined) return fromBook(database, orderId)
  const steps = saga.steps.map(({ name, status, attempts }) => ({ name, state: status, attempts }))
  if (saga.end === undefined) return { orderId, status: 'pending', steps }
  return { orderId, ...endOf(saga.end), steps }
}

function endOf(end: End<unknown>): OrderEnd {
  if (end.status === 'committed') return { status: 'confirmed' }
  return { status: 'rejected', reason: end.reason }
}

async function fromBook(database: SqlDatabase, orderId: string): Promise<OrderView | null> {
  const sql = 'SELECT state FROM book WHERE order_id = ?1'
  const statements = [{ sql, parameters: [orderId] }]
  const { results } = await database.run({ mode: 'read', statements })
  const state = results[0]?.rows[0]?.state
  if (state === undefined) return null
  const status = state === 'confirmed' || state === 'rejected' ? state : 'pending'
  return { orderId, status, steps: [] }
}
