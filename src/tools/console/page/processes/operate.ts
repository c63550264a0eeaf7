/**
 * Sends an operator's request to one process, and shows its answer.
 */
import { findOffers, sendCommand } from '../data/commands.ts'
import { view } from '../data/view.ts'
import { notify } from '../parts/dialog.tsx'

export const notOperable = 'Its service has not called allowOperator(node).'

/** @returns whether the command is known to have succeeded. */
export async function act(
  instance: string,
  command: string,
  input: object,
  done: (output: unknown) => string,
): Promise<boolean> {
  try {
    notify(done(await sendCommand(instance, command, input, { timeoutMs: 30_000 })))
    return true
  } catch (error) {
    const { message, outcome } = error as Error & { readonly outcome: string }
    const offered =
      view.value && findOffers(view.value, command).some((offer) => offer.instance === instance)
    if (outcome === 'unknown') notify(`It may have happened: ${message}`)
    else notify(`Nothing happened: ${outcome === 'invalid' && !offered ? notOperable : message}`)
    return false
  }
}

export async function operate(
  instance: string,
  request: { readonly id: string; readonly action: string; readonly [more: string]: unknown },
): Promise<void> {
  await act(
    instance,
    'rollouts/operate',
    request,
    () => `${request.name}: ${request.action} is requested.`,
  )
}
