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
   * `remembered`: store it only if no message of this id was published within `retainMs`. Costs a note per message.
   * `while-waiting`: store it only if no message of this id waits. One that comes while the first is in flight is
   * kept: the work may have begun too early to see what this one tells. Absent: store it.
   */
  readonly once?: 'remembered' | 'while-waiting'
  /**
   * Messages of one key are in flight one at a time, in the order published, through retries and crashes.
   * A dead letter lets the next one pass, unless it parks the key. 1 to 200 characters. Absent: no order.
   */
  readonly key?: string
  /** Not before this long from now, by the store's clock. 0 to `delayMaxMs`. Default 0. Not together with `key`. */
  readonly delayMs?: number
  /** Goes before all that are not. There are two classes because that is what engines have. Not together with `key`. */
  readonly urgent?: boolean
}

const reserved =
  /^((x-)?holdfast(-|$)|x-(dead-|death$|(first|last)-death-|(delivery|acquired)-count$))/i

/** Whether Holdfast or a broker sets this header itself, so that a sender must not. */
export const isReservedHeader = (name: string): boolean => reserved.test(name)
