/**
 * Spawns a child process and sends it requests over IPC. A request resolves with `undefined` if the child exits or does not
 * respond in time.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { CommandRequest, CommandResult } from '../../../core/observability/publications.ts'
import { compileCacheEnvironment } from '../compile-cache.ts'
import type { ChildRequest, FromChild, Sections } from './ipc-messages.ts'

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
  onReady(httpAddress: string | undefined): void
  onExit(reason: string): void
}

export function spawnChild({ entry, environment, log, onReady, onExit }: ChildOptions): ChildIpc {
  const child = spawn(process.execPath, [entry], {
    env: { ...compileCacheEnvironment(), ...process.env, ...environment },
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    serialization: 'json',
  })
  const pending = new Map<number, (reply: unknown) => void>()
  let nextRequest = 1

  for (const stream of [child.stdout, child.stderr]) {
    if (stream) createInterface({ input: stream }).on('line', log)
  }
  child.on('message', (message: FromChild) => {
    if (message.type === 'ready') return onReady(message.httpAddress)
    pending.get(message.request)?.(message.type === 'snapshots' ? message.sections : message.result)
  })
  const exited = new Promise<void>((resolve) => {
    const end = (reason: string): void => {
      for (const settle of [...pending.values()]) settle(undefined)
      onExit(reason)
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
    gone: exited,
    snapshots: (timeoutMs) =>
      sendRequest(child, pending, nextRequest++, timeoutMs, { type: 'snapshot' }),
    command: (request) =>
      sendRequest(child, pending, nextRequest++, request.timeoutMs, {
        type: 'command',
        ...request,
      }),
  }
}

function sendRequest<Reply>(
  child: ChildProcess,
  pending: Map<number, (reply: unknown) => void>,
  request: number,
  timeoutMs: number,
  message: ChildRequest,
): Promise<Reply | undefined> {
  if (!child.connected) return Promise.resolve(undefined)
  return new Promise((resolve) => {
    const settle = (reply: unknown): void => {
      clearTimeout(timer)
      pending.delete(request)
      resolve(reply as Reply | undefined)
    }
    const timer = setTimeout(() => settle(undefined), timeoutMs)
    pending.set(request, settle)
    child.send({ ...message, request }, () => {})
  })
}
