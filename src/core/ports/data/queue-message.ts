/**
 * A message as it is published to a `QueueStore`.
 */
export interface QueueMessage {
  /** Names the message in logs, in dead letters and for idempotent effects. 1 to 200 characters. */
  readonly id: string
  /** Usually JSON; bytes as `textOfBytes` gives them. At most 262_144 characters. */
  readonly body: string
  /** At most 32 pairs, 8_192 characters together. See `isReservedHeader` for the names that engines set. */
  readonly headers?: Readonly<Record<string, string>>
  /**
   * Deduplicates by id. Without it, the message is always stored.
   * - `remembered` drops the message if its id was published within `retainMs`. It costs one stored marker for each message.
   * - `while-waiting` drops it if a message with its id is waiting. One in flight does not count, because its handler may have
   *   started too early to see the change that the new message announces.
   */
  readonly once?: 'remembered' | 'while-waiting'
  /**
   * Is remembered with the id, and is not delivered. A later message with that id is `reused` if both have a digest, and the
   * two are equal above their lowest 32 bits and differ within them. 1 to 2 ** 52. It needs `once: 'remembered'`.
   */
  readonly digest?: number
  /**
   * Messages of one key are in flight one at a time, in the order published, through retries and crashes.
   * A dead letter lets the next one pass, unless it parks the key. 1 to 200 characters. Absent: no order.
   */
  readonly key?: string
  /** Delays delivery, by the store's clock. 0 to `delayMaxMs`, default 0. It cannot be combined with `key`. */
  readonly delayMs?: number
  /**
   * Delivers the message before all that are not urgent. Engines support only two priorities. It cannot be combined with
   * `key`.
   */
  readonly urgent?: boolean
}

const reserved =
  /^((x-)?holdfast(-|$)|x-(dead-|death$|(first|last)-death-|(delivery|acquired)-count$))/i

/** Whether Holdfast or a broker sets this header itself, so that a sender must not. */
export const isReservedHeader = (name: string): boolean => reserved.test(name)
