/**
 * The deliveries of one consumer, from their arrival until they are acknowledged or their channel is lost.
 */
import type { ReceivedMessage } from '../wire/message.ts'
import type { Subscription } from '../wire/subscription.ts'

/**
 * A delivery goes from `waiting` to `handling`, and then through one of the three states of a settlement to `finished`.
 * A retry from memory leads back to `waiting`.
 */
export type DeliveryState =
  /** Ready for the receiver, when it has capacity. */
  | 'waiting'
  /** The receiver has it. */
  | 'handling'
  /**
   * A copy without a delay is replacing it. No handler starts meanwhile: the copy can arrive before this original is
   * acknowledged, and a handler that crashed then would leave both in the queue.
   */
  | 'replacing'
  /** A delayed copy is replacing it. Only that copy waits for it, so that failures slow no other message. */
  | 'retrying'
  /** Any other settlement is in progress. No message waits for it. */
  | 'settling'
  | 'finished'

export interface PendingDelivery {
  readonly received: ReceivedMessage
  readonly from: Subscription
  /** Only `Deliveries` changes it. */
  state: DeliveryState
  /** New for each call of the receiver. */
  receipt: string
  /** Grows with each retry from memory. */
  attempt: number
  /** The receiver has been told that its channel has closed. */
  isLost: boolean
}

export const isBeingReplaced = ({ state }: PendingDelivery): boolean =>
  state === 'replacing' || state === 'retrying'

const idOf = ({ received }: PendingDelivery): string => received.message.id

/** Indexes the deliveries by their state. */
export class Deliveries {
  /** In the order in which the receiver gets them. */
  readonly #waiting: PendingDelivery[] = []
  /** By receipt. */
  readonly #handling = new Map<string, PendingDelivery>()
  readonly #replacing = new Set<PendingDelivery>()
  /** By message id. */
  readonly #retrying = new Map<string, PendingDelivery>()

  get waiting(): readonly PendingDelivery[] {
    return this.#waiting
  }

  get handling(): ReadonlyMap<string, PendingDelivery> {
    return this.#handling
  }

  /** The first waiting delivery that no replacement holds back. */
  nextReady(): PendingDelivery | undefined {
    if (this.#replacing.size > 0) return undefined
    return this.#waiting.find((delivery) => !this.#retrying.has(idOf(delivery)))
  }

  add(delivery: PendingDelivery): void {
    this.#waiting.push(delivery)
  }

  /** A delivery that returns to `waiting` goes to the front. */
  setState(delivery: PendingDelivery, state: DeliveryState): void {
    this.#unindex(delivery)
    delivery.state = state
    if (state === 'waiting') this.#waiting.unshift(delivery)
    else if (state === 'handling') this.#handling.set(delivery.receipt, delivery)
    else if (state === 'replacing') this.#replacing.add(delivery)
    else if (state === 'retrying') this.#retrying.set(idOf(delivery), delivery)
  }

  /** For a lost channel, whose originals can no longer be acknowledged. */
  endReplacements(): void {
    for (const delivery of [...this.#replacing, ...this.#retrying.values()])
      this.setState(delivery, 'settling')
  }

  #unindex(delivery: PendingDelivery): void {
    switch (delivery.state) {
      case 'waiting':
        this.#waiting.splice(this.#waiting.indexOf(delivery), 1)
        break
      case 'handling':
        this.#handling.delete(delivery.receipt)
        break
      case 'replacing':
        this.#replacing.delete(delivery)
        break
      case 'retrying':
        // A duplicate with the same id may have taken its place.
        if (this.#retrying.get(idOf(delivery)) === delivery) this.#retrying.delete(idOf(delivery))
    }
  }
}
