/**
 * Serializes a member's disk operations with group commit: writes that arrive during a sync share the next one. It holds back
 * messages until the writes that they depend on are durable.
 */
import { asError } from '../../../../errors/describe-error.ts'
import type { Tasks } from '../../../../runtime/tasks.ts'
import type { Message } from '../../../raft/message.ts'
import type { RaftWrite } from '../../../raft/types.ts'
import type { RaftStorage } from './types.ts'

export interface Writer {
  write(write: RaftWrite): void
  /** Sends the message once the write with this ticket, and all before it, are durable. */
  sendAfter(writeSequence: number, message: Message): void
  /** Does this between the writes before it and those after it. */
  job(work: () => Promise<void>): void
  /** Drops queued work, and waits for the running operation. */
  stop(): Promise<void>
}

export interface WriterOptions {
  readonly tasks: Tasks
  readonly storage: RaftStorage
  send(message: Message): void
  written(writeSequence: number): void
  /** The disk is not to be trusted any more. Called once. */
  failed(error: Error): void
}

type Work = RaftWrite | (() => Promise<void>)

/** Bounds the time that one group commit takes. */
const groupMax = 1_024

export function createWriter(options: WriterOptions): Writer {
  const { storage, tasks } = options
  let queue: Work[] = []
  let waiting: { readonly ticket: number; readonly message: Message }[] = []
  let durable = 0
  let running: Promise<void> | undefined
  /** From the spawn of the task, which begins later, until it finds the queue empty. */
  let isBusy = false
  let stopped = false

  function start(): void {
    if (isBusy || stopped) return
    isBusy = true
    tasks.spawn('raft-disk', () => (running = run()))
  }

  async function run(): Promise<void> {
    while (queue.length > 0 && !stopped) {
      try {
        await next()
      } catch (error) {
        if (stopped) return
        stopped = true
        options.failed(asError(error))
      }
    }
    isBusy = false
  }

  async function next(): Promise<void> {
    const group: RaftWrite[] = []
    for (const work of queue) {
      if (typeof work === 'function' || group.length >= groupMax) break
      group.push(work)
    }
    const last = group.at(-1)
    if (last === undefined) {
      const job = queue.shift()
      if (typeof job === 'function') await job()
      return
    }
    queue.splice(0, group.length)
    await storage.write(group)
    if (stopped) return
    durable = last.ticket
    const due = waiting.filter(({ ticket: writeSequence }) => writeSequence <= durable)
    waiting = waiting.filter(({ ticket: writeSequence }) => writeSequence > durable)
    for (const { message } of due) options.send(message)
    options.written(durable)
  }

  return {
    write(write) {
      queue.push(write)
      start()
    },
    sendAfter(writeSequence, message) {
      if (writeSequence <= durable) options.send(message)
      else waiting.push({ ticket: writeSequence, message })
    },
    job(work) {
      queue.push(work)
      start()
    },
    async stop() {
      stopped = true
      queue = []
      waiting = []
      await running
    },
  }
}
