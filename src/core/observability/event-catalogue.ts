/**
 * The event catalogue: every event that Holdfast emits, with its level and its message template.
 *
 * A message says what happened, to which name and id, and what happens next. `{field}` stands for a field of the event. Text
 * in brackets is left out if a field in it is missing, so that an event with fewer fields still reads well. `{next}` becomes
 * `retry in 2 s` from `retryMs`, or else the field `next`. `scripts/docs/events-page.mjs` generates `docs/reference/events.md` from
 * this file.
 */

import { computeSections } from './events/compute.ts'
import { leases } from './events/coordination.ts'
import {
  backups,
  caches,
  eventSourcing,
  logs,
  replicas,
  sessions,
  storeAdapters,
} from './events/data.ts'
import type { EventDescription, EventLevel, Section } from './events/description.ts'
import { engines } from './events/engines.ts'
import { jobs } from './events/jobs.ts'
import { messages, notifications, outboxes } from './events/messaging.ts'
import { alerts, node } from './events/node.ts'
import { protocolSections } from './events/protocols.ts'
import { services } from './events/services.ts'
import { commits, sagas } from './events/transactions.ts'
import { workflows } from './events/workflows.ts'
import type { Fields } from './observer.ts'

export type { EventDescription, EventLevel }

/** Grouped by topic, as on the reference page. */
export const eventSections: Readonly<Record<string, Section>> = {
  'Node, tasks and retries': node,
  'Alerts and the inspector': alerts,
  'Locks and leases': leases,
  'Queues and positions': messages,
  Jobs: jobs,
  'Outboxes and inboxes': outboxes,
  'Aggregates and projections': eventSourcing,
  'Transactional messages and webhooks': notifications,
  'Sagas and idempotency': sagas,
  'TCC, two-phase and three-phase commit': commits,
  'Services and discovery': services,
  'Store adapters': storeAdapters,
  Backups: backups,
  Replicas: replicas,
  Caches: caches,
  Engines: engines,
  'Log collection': logs,
  Sessions: sessions,
  Workflows: workflows,
  ...computeSections,
  ...protocolSections,
}

const catalogue: ReadonlyMap<string, EventDescription> = new Map(
  Object.values(eventSections).flatMap((section) => Object.entries(section)),
)

/** @returns `undefined` for events that are not ours. */
export function describeEvent(name: string): EventDescription | undefined {
  return catalogue.get(name)
}

/** Third-party events are `info`, because only their authors know how serious they are. */
export function levelOf(name: string, fields: Fields = {}): EventLevel {
  const description = catalogue.get(name)
  if (description === undefined) return 'info'
  const { except, level } = description
  return except !== undefined && fields[except.field] === except.value ? except.level : level
}
