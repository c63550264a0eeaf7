/**
 * Implements `node.ask`: runs a command in this process, or sends it through the transport that `inspectable(node)`
 * registered.
 */

import {
  CancelledError,
  DeadlineExceededError,
  HoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../core/errors/errors.ts'
import {
  type CommandRequest,
  type CommandResult,
  commandFailure,
  commandLimits,
} from '../core/observability/publications.ts'
import { requireInteger, requireOptions, requireText } from '../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../core/options/option-names.ts'
import type { HoldfastNode, Part } from '../core/ports/node.ts'

/** The part of kind `inspectable`, which is registered under the name of its process. */
export interface CommandTransport extends Part {
  ask(process: string, request: CommandRequest, signal?: AbortSignal): Promise<CommandResult>
}

const names = optionNames<Parameters<HoldfastNode['ask']>[3]>({ timeoutMs: true, signal: true })

export async function sendCommand(
  node: HoldfastNode,
  ...[process, name, input = null, options]: Parameters<HoldfastNode['ask']>
): Promise<unknown> {
  requireText('process', process, 200)
  requireText('command', name, 1_000)
  requireOptions(`options of "${name}"`, options)
  checkOptionNames(node, 'node.ask()', options, names)
  const { timeoutMs = commandLimits.timeoutMs, signal } = options ?? {}
  requireInteger(`timeoutMs of "${name}"`, timeoutMs, 1, commandLimits.timeoutMsMax)
  if (signal?.aborted) throw new CancelledError(`"${name}" was cancelled`)
  const request = { name, input, access: 'act', timeoutMs } as const
  const localProcess = node.runtime.identity.process
  const transport = node.findPart('inspectable', localProcess) as CommandTransport | undefined
  const result = await (process === localProcess
    ? runLocalCommand(node, request, signal)
    : transport?.ask(process, request, signal))
  if (result === undefined) {
    throw new UnavailableError(
      `"${localProcess}" cannot reach "${process}"; both need inspectable(node) of holdfast/console`,
    )
  }
  if ('json' in result) return JSON.parse(result.json)
  throw new HoldfastError(result.error.code, result.error.outcome, result.error.message)
}

/** Resolves at the timeout even if the command ignores its signal. */
export function runLocalCommand(
  node: HoldfastNode,
  request: CommandRequest,
  signal?: AbortSignal,
): Promise<CommandResult> {
  const { name, timeoutMs } = request
  const controller = new AbortController()
  return new Promise((resolve) => {
    const finish = (result: CommandResult): void => {
      timer.cancel()
      signal?.removeEventListener('abort', cancel)
      resolve(result)
    }
    const abort = (error: Error): void => {
      finish(commandFailure(error))
      controller.abort(error)
    }
    const cancel = (): void =>
      abort(new OutcomeUnknownError(`"${name}" was cancelled while it ran`))
    const timer = node.runtime.timers.schedule(timeoutMs, () =>
      abort(new DeadlineExceededError('unknown', `"${name}" took more than ${timeoutMs} ms`)),
    )
    signal?.addEventListener('abort', cancel)
    void node.publications.run(request, controller.signal).then(finish)
  })
}
