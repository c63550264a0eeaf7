/**
 * Starts the child process of `reader-main.ts`, and calls it. It answers in order, and its first failure is final.
 */

import { fork } from 'node:child_process'
import { HoldfastError, UnavailableError } from '../../../core/errors/errors.ts'
import { requirePackageFile } from '../../../core/runtime/nodejs/package-files/location.ts'
import type { ReaderCalls } from './reader-main.ts'

export interface ReaderProcess {
  call<Name extends keyof ReaderCalls>(
    name: Name,
    ...values: Parameters<ReaderCalls[Name]>
  ): Promise<ReturnType<ReaderCalls[Name]>>
  close(): Promise<void>
}

/** Runs `work` with a reader that ends with it, or when `signal` aborts. */
export async function withReader<Result>(
  path: string,
  signal: AbortSignal | undefined,
  work: (call: ReaderProcess['call']) => Promise<Result>,
): Promise<Result> {
  signal?.throwIfAborted()
  const { call, close } = startReaderProcess(path)
  signal?.addEventListener('abort', close)
  try {
    return await work(call)
  } finally {
    signal?.removeEventListener('abort', close)
    await close()
  }
}

export function startReaderProcess(path: string): ReaderProcess {
  const program = requirePackageFile('drivers/sqlite/backup/reader-main.js', 'a backup of SQLite')
  const child = fork(program, [path], {
    execArgv: [],
    serialization: 'advanced',
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
  })
  const pending: { resolve(value: never): void; reject(error: Error): void }[] = []
  let failure: Error | undefined

  function fail(error: Error): void {
    failure ??= error
    for (const { reject } of pending.splice(0)) reject(failure)
  }
  const onExit = (reason: unknown): void =>
    fail(new UnavailableError(`the process that reads "${path}" has ended: ${reason}`))

  child.on('message', ({ value, error }: { value: never; error?: HoldfastError }) => {
    if (error) fail(new HoldfastError(error.code, error.outcome, error.message))
    else pending.shift()?.resolve(value)
  })
  child.on('error', onExit)
  const closed = new Promise<void>((resolve) => {
    child.on('close', (code, signal) => resolve(onExit(signal ?? `exit code ${code}`)))
  })
  return {
    call: (...message) =>
      new Promise((resolve, reject) => {
        if (failure) return reject(failure)
        pending.push({ resolve, reject })
        child.send(message)
      }),
    close() {
      child.kill('SIGKILL')
      return closed
    },
  }
}
