/**
 * `consoleOf` of 0.1: the current page, read-only, on a server of the program's own.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Access } from '../../console/server/access.ts'
import { createConsole as currentConsole } from '../../console/server/console.ts'
import type { ProcessView as CurrentProcessView } from '../../console/server/view.ts'
import { CapabilityMissingError } from '../../errors.ts'

/** @deprecated Use `dashboard` of `holdfast/console`. */
export type ProcessView = Omit<CurrentProcessView, 'answeredAtMs' | 'failure'>

/** @deprecated Use `dashboard` of `holdfast/console`. */
export interface ConsoleView {
  readonly name: string
  readonly nowMs: number
  readonly processes: readonly ProcessView[]
  /** By process, then by section. */
  readonly snapshots: Readonly<Record<string, Readonly<Record<string, unknown>>>>
}

/** @deprecated Use `dashboard` of `holdfast/console`. */
export interface ConsoleOptions {
  view(): Promise<ConsoleView>
  /** Between two views while a page is open. Default 500. */
  readonly beatMs?: number
}

/** @deprecated Use `dashboard` of `holdfast/console`. */
export interface Console {
  /** Answers if the request is the console's own. @returns whether it was. */
  answer(request: IncomingMessage, response: ServerResponse): boolean
  refresh(): void
  close(): void
}

/** As in 0.1, the server around the console decides who may see it. */
const everyone: Access = {
  guard: 'loopback',
  admits: () => true,
  admitsOperator: () => true,
  cookie: () => 'holdfast=; Path=/; HttpOnly; SameSite=Strict',
}

/** @deprecated Use `dashboard` of `holdfast/console`, which also has access control. */
export function consoleOf({ view, beatMs = 500 }: ConsoleOptions): Console {
  let latest: ConsoleView | undefined
  const inner = currentConsole({
    get name() {
      return latest?.name ?? ''
    },
    beatMs,
    idleMs: 1_000,
    access: everyone,
    processes: () =>
      latest?.processes.map((one) => ({ ...one, answeredAtMs: latest?.nowMs })) ?? [],
    async snapshots() {
      latest = await view()
      return latest.snapshots
    },
    async ask() {
      throw new CapabilityMissingError('this console is read-only; use dashboard() for commands')
    },
  })
  return {
    refresh: inner.refresh,
    close: inner.close,
    answer: (request, response) => request.method === 'GET' && inner.handle(request, response),
  }
}
