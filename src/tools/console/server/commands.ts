/**
 * Validates a command from the page and forwards it to one process. The response is `{ output }` or `{ error }`.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { CommandAccess } from '../../../core/observability/observer.ts'
import {
  type CommandRequest,
  type CommandResult,
  commandFailure,
  commandLimits,
} from '../../../core/observability/publications.ts'
import { workCommand } from '../publishing/work-command.ts'
import type { ActionLog } from '../work/action-log.ts'
import type { Session } from './view.ts'

export type SendCommand = (instance: string, request: CommandRequest) => Promise<CommandResult>

const readOnlyPattern =
  /\/(list|find|read|body|input|capabilities|state|status)$|^aggregates\/.+\/events$/

/**
 * Logs an operator's commands unless they are read-only. Only the fields that identify the target are logged, because the rest
 * can be user data.
 */
export function withActionLog(
  sendCommand: SendCommand,
  log: ActionLog,
  { access, user }: Session,
): SendCommand {
  const truncate = (text: unknown) => (typeof text === 'string' ? text.slice(0, 200) : undefined)
  return async (instance, request) => {
    if (access !== 'act' || readOnlyPattern.test(request.name))
      return sendCommand(instance, request)
    const { name, id, ids = [id], action } = Object(request.input)
    const finish = await log.begin({
      user,
      action: request.name.slice(0, 200),
      name: truncate(name),
      ids: Array.isArray(ids) ? ids.flatMap((item) => truncate(item) ?? []) : undefined,
      detail: [truncate(action), `in ${truncate(instance)}`].join(' ').trim(),
    })
    const result = await sendCommand(instance, request).catch(commandFailure)
    const failure = 'error' in result ? result.error : undefined
    await finish({ outcome: failure?.outcome ?? 'applied', error: failure?.message })
    return result
  }
}

/** @returns JSON text. */
export async function handleCommand(
  sendCommand: SendCommand,
  body: unknown,
  access: CommandAccess,
): Promise<string> {
  const result = await validateAndSend(sendCommand, body, access).catch(commandFailure)
  return 'json' in result ? `{"output":${result.json}}` : JSON.stringify(result)
}

async function validateAndSend(
  sendCommand: SendCommand,
  body: unknown,
  access: CommandAccess,
): Promise<CommandResult> {
  const { inputBytesMax, timeoutMsMax } = commandLimits
  const { instance, name, input = null, timeoutMs = commandLimits.timeoutMs } = Object(body)
  if (typeof instance !== 'string' || typeof name !== 'string') {
    throw new InvalidArgumentError(
      `the body is no command; expected { instance, name, input } in at most ${inputBytesMax} bytes of JSON`,
    )
  }
  // Calling this command directly would let the caller forge entries in the action log.
  if (name === workCommand)
    throw new InvalidArgumentError(`the command is ${name}; expected a route under work/`)
  if (!Number.isInteger(timeoutMs) || timeoutMs < 1 || timeoutMs > timeoutMsMax) {
    throw new InvalidArgumentError(
      `timeoutMs is ${JSON.stringify(timeoutMs)}; expected 1 to ${timeoutMsMax}`,
    )
  }
  return sendCommand(instance, { name, input, access, timeoutMs })
}
