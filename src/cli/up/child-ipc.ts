/**
 * Spawns a child process and sends it requests over IPC. A request resolves with `undefined` if the child exits or does not
 * respond in time.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { CommandRequest, CommandResult } from '../../observability/publications.ts'
import type { FromChild, Question, Sections } from './ipc-messages.ts'

export interface ChildIpc {
  readonly pid: number | null
  kill(signal: NodeJS.Signals): boolean
  /** What the process publishes now; `undefined` if it does not answer within `timeoutMs`. */
  snapshots(timeoutMs: number): Promise<Sections | undefined>
  command(request: CommandRequest): Promise<CommandResult | undefined>
  readonly gone: Promise<void>
}

export interface ChildOptions {
  readonly entry: string
  readonly environment: Readonly<Record<string, string>>
  log(line: string): void
  ready(httpAddress: string | undefined): void
  died(how: string): void
}

export function childIpc({ entry, environment, log, ready, died }: ChildOptions): ChildIpc {
  const child = spawn(process.execPath, [entry], {
    env: { ...process.env, ...environment },
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    serialization: 'json',
  })
  const waiting = new Map<number, (reply: unknown) => void>()
  let nextRequest = 1

  for (const stream of [child.stdout, child.stderr]) {
    if (stream) createInterface({ input: stream }).on('line', log)
  }
  child.on('message', (message: FromChild) => {
    if (message.type === 'ready') return ready(message.httpAddress)
    waiting.get(message.request)?.(message.type === 'snapshots' ? message.sections : message.result)
  })
  const gone = new Promise<void>((resolve) => {
    const end = (how: string): void => {
      for (const answer of [...waiting.values()]) answer(undefined)
      died(how)
      resolve()
    }
    child.on('error', (error) => {
      log(error.message)
      // A child that failed to spawn emits no `exit` event.
      if (child.pid === undefined) end(error.message)
    })
    child.once('exit', (code, signal) => end(signal ?? `exit ${code}`))
  })

  return {
    pid: child.pid ?? null,
    kill: (signal) => child.kill(signal),
    gone,
    snapshots: (timeoutMs) => ask(child, waiting, nextRequest++, timeoutMs, { type: 'snapshot' }),
    command: (request) =>
      ask(child, waiting, nextRequest++, request.timeoutMs, { type: 'command', ...request }),
  }
}

function ask<Reply>(
  child: ChildProcess,
  waiting: Map<number, (reply: unknown) => void>,
  request: number,
  timeoutMs: number,
  question: Question,
): Promise<Reply | undefined> {
  if (!child.connected) return Promise.resolve(undefined)
  return new Promise((resolve) => {
    const answer = (reply: unknown): void => {
      clearTimeout(timer)
      waiting.delete(request)
      resolve(reply as Reply | undefined)
    }
    const timer = setTimeout(() => answer(undefined), timeoutMs)
    waiting.set(request, answer)
    child.send({ ...question, request }, () => {})
  })
}
