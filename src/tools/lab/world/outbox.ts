/**
 * The outputs of a member, collected until the world takes them.
 */
import type { Outgoing, Outputs } from '../../../core/protocols/machine.ts'
import type { Note } from './appearance.ts'

export class Outbox<Message> {
  readonly #send: Outgoing<Message>[] = []
  readonly #notes: Note[] = []

  send(to: string, message: Message): void {
    this.#send.push({ to, message })
  }

  note(note: Note): void {
    this.#notes.push(note)
  }

  take(): Outputs<Message, Note> {
    return { send: this.#send.splice(0), events: this.#notes.splice(0) }
  }
}
