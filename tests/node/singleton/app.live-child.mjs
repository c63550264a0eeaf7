/** A module of an application. `processes.live.test.ts` loads it in two bundles, and under a file watcher's signal. */
import { holdfast, refuse } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job, workflow } from 'holdfast/jobs'
import { topic } from 'holdfast/messaging'
import { InvalidArgumentError, UnavailableError } from 'holdfast/ports'

export const api = { refuse, topic }

export async function evaluate(handler, options) {
  const node = holdfast({ namespace: 'web', otherwise: sqlite('web.db'), ...options })
  const mail = job(node, 'mail', { upgrade: { 1: (input) => input }, version: 2 })
  mail.consume(handler)
  const signup = workflow(node, 'signup', {}, (to, flow) => flow.run('mail', mail, to))
  await node.start()
  return { node, mail, signup, InvalidArgumentError, UnavailableError }
}
