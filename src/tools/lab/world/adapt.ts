/**
 * Adapts a production `Machine` to the Lab: its inputs and messages pass unchanged, and its events become notes.
 */
import type { Machine } from '../../../core/protocols/machine.ts'
import type { Note } from './appearance.ts'
import { Outbox } from './outbox.ts'

/** @param outbox for a host that adds notes of its own. */
export function adapt<Message, Event>(
  machine: Machine<Message, Event>,
  toNote: (event: Event) => Note | undefined,
  outbox: Outbox<Message> = new Outbox(),
): Machine<Message, Note> {
  return {
    receive: (nowMs, from, message) => machine.receive(nowMs, from, message),
    tick: (nowMs) => machine.tick(nowMs),
    wakeAtMs: () => machine.wakeAtMs(),
    take() {
      const { send, events } = machine.take()
      const notes = events.flatMap((event) => toNote(event) ?? [])
      return { send, events: [...outbox.take().events, ...notes] }
    },
  }
}
