/**
 * `pause` and `resume` of a job or workflow.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import { requireInteger, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { JobClient } from './internal-types.ts'
import { durationMaxMs } from './options.ts'
import type { PauseOptions } from './types.ts'

const names = optionNames<PauseOptions>(
  { forMs: true },
  { ms: 'forMs', durationMs: 'forMs', delayMs: 'forMs', ttlMs: 'forMs' },
)

/** No job has this id. */
const wholeName = ''

export const resumeName = (client: JobClient): Promise<void> =>
  client.writes.run(wholeName, 'resume', false, () => client.pause(false))

/** Pauses may overlap, because none shortens another. */
export const pauseName = (client: JobClient, options?: PauseOptions): Promise<void> =>
  client.writes.run(wholeName, 'pause', true, () => pause(client, options))

async function pause(client: JobClient, options?: PauseOptions): Promise<void> {
  const { node, name, kind } = client.options
  const subject = `pause() of ${client.subject}`
  // Other arguments are ignored, because a program may pass this method as a listener.
  if (typeof options === 'number') requireOptions(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, names)
  if (!('forMs' in Object(options))) return client.pause(true)
  // `undefined` is refused, so that a missing Retry-After does not pause for ever.
  const forMs = options?.forMs as number
  requireInteger(`forMs of ${subject}`, forMs, 0, durationMaxMs)
  const store = await client.open()
  if (store.pauseFor === undefined)
    throw new CapabilityMissingError(
      `forMs of ${subject} needs a newer driver for the port jobs; update that driver`,
    )
  await store.pauseFor(name, forMs)
  node.observer.event('jobsPausedTemporarily', { kind, name, forMs })
}
