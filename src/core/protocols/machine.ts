/**
 * The interface of a pure protocol: messages and time go in, and messages and events come out. Network hosts, simulations and
 * the Lab all drive protocols through it.
 *
 * Time is in milliseconds on the member's monotonic clock, and randomness is injected at construction. Messages are immutable
 * JSON, and may be lost, duplicated and reordered.
 */
export interface Machine<Message, Event> {
  /** @param from the sender, in the form that `Outgoing.to` takes. */
  receive(nowMs: number, from: string, message: Message): void
  /** Does what is due. Calling it early does no harm. */
  tick(nowMs: number): void
  /** When `tick` is due next, or `Infinity`. After `tick(nowMs)` it is later than `nowMs`. */
  wakeAtMs(): number
  /** What the calls since the last `take` have produced. */
  take(): Outputs<Message, Event>
}

export interface Outputs<Message, Event> {
  readonly send: readonly Outgoing<Message>[]
  /** Answers to requests, changes of state, and what the host must write to disk. */
  readonly events: readonly Event[]
}

export interface Outgoing<Message> {
  readonly to: string
  readonly message: Message
}
