/**
 * Commands over HTTP: checks what the page asks, and passes it to one process. The answer is `{ output }` or `{ error }`.
 */
import { InvalidArgumentError } from '../../errors.ts'
import type { CommandAccess } from '../../observability/observer.ts'
import {
  type CommandRequest,
  type CommandResult,
  commandFailure,
  commandLimits,
} from '../../observability/publications.ts'

export type Ask = (instance: string, request: CommandRequest) => Promise<CommandResult>

/** @returns JSON text. */
export async function answerCommand(
  ask: Ask,
  body: unknown,
  access: CommandAccess,
): Promise<string> {
  const result = await checked(ask, body, access).catch(commandFailure)
  return 'json' in result ? `{"output":${result.json}}` : JSON.stringify(result)
}

async function checked(ask: Ask, body: unknown, access: CommandAccess): Promise<CommandResult> {
  const { inputBytesMax, timeoutMsMax } = commandLimits
  const { instance, name, input = null, timeoutMs = commandLimits.timeoutMs } = Object(body)
  if (typeof instance !== 'string' || typeof name !== 'string') {
    throw new InvalidArgumentError(
      `the body is no command; expected { instance, name, input } in at most ${inputBytesMax} bytes of JSON`,
    )
  }
  if (!Number.isInteger(timeoutMs) || timeoutMs < 1 || timeoutMs > timeoutMsMax) {
    throw new InvalidArgumentError(
      `timeoutMs is ${JSON.stringify(timeoutMs)}; expected 1 to ${timeoutMsMax}`,
    )
  }
  return ask(instance, { name, input, access, timeoutMs })
}
