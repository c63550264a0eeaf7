/**
 * The table of jobs, workflows and schedules, for `public-api.ts`.
 */
import { allJobs, job, schedules, workflow } from '../../src/api/jobs.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, only, optional, options, text } from './places.ts'
import { type Made, name, row, work } from './public-api.ts'

export function ofBackgroundJobs(started: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  // Its parts are made, and never started.
  const node: HoldfastNode = { ...started, part: (_kind, _name, _options, make) => make() }
  const mail = job(node, 'mail')
  const digests = schedules(node, 'digest', { to: mail })
  const number = optional(only(1_000))
  const limits = { retainMs: number, permits: number, rate: optional(only(undefined)) }
  const begun = options({
    id: optional({ ...text(), good: undefined }),
    group: optional(text()),
    priority: number,
    delayMs: number,
  })
  const calls = {
    job: row(job, () => [
      only(node),
      name(),
      options({ ...limits, groups: options({ permits: number }) }),
    ]),
    'job().begin': row(mail.begin, () => [any(1), begun]),
    'job().consume': row(mail.consume, () => [
      only(work),
      options({ concurrency: number, attemptsMax: number, timeoutMs: number, ttlMs: number }),
    ]),
    'job().list': row(mail.list, () => [
      options({ group: optional(text()), fromMs: number, limit: number }),
    ]),
    // An id from a URL that cannot be one is not found.
    'job().find': row(mail.find, () => [
      { ...text(), legal: ['"__proto__"', 'empty text', '10 MB of text', 'a lone surrogate'] },
    ]),
    ...Object.fromEntries(
      (['cancel', 'retry', 'discard'] as const).map((method) => [
        `job().${method}`,
        row(mail[method], () => [text()]),
      ]),
    ),
    workflow: row(workflow, () => [
      only(node),
      name(),
      { ...options({ ...limits, version: number, concurrency: number }), legal: ['an object'] },
      only(work),
    ]),
    schedules: row(schedules, () => [
      only(node),
      name(),
      options({ to: only(mail), missed: optional(only('all')) }),
    ]),
    'schedules().set': row(digests.set, () => [
      text(),
      options({ everyMs: only(86_400_000), priority: number }),
    ]),
    allJobs: row(allJobs, () => [only(node)]),
    'allJobs().count': row(allJobs(node).count, () => [
      optional(options({ name: optional(text()), kind: optional(only('job')), offset: number })),
    ]),
    'schedules().pause': row(digests.pause, () => [text()]),
    'schedules().resume': row(digests.resume, () => [text()]),
    'schedules().trigger': row(digests.trigger, () => [text()]),
    'schedules().find': row(digests.find, () => [text()]),
    'schedules().delete': row(digests.delete, () => [text()]),
  }
  return { calls, objects: {} }
}
