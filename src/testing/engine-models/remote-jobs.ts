/**
 * JobStore over a connection. It has no `database`, because no transaction of a client can reach the store's machine.
 */

import type { JobHint, JobStore } from '../../core/ports/jobs/job-store.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { subscribeToWakes } from '../../drivers/cluster/connection/change-notifications.ts'
import type { Link } from '../../drivers/cluster/connection/client-connection.ts'
import type { LinkService } from '../../drivers/cluster/connection/server-connection.ts'

export function jobService(jobs: JobStore): LinkService {
  return {
    calls: {
      'jobs.declare': jobs.declare,
      'jobs.names': jobs.names,
      'jobs.pause': jobs.pause,
      ...(jobs.pauseFor && { 'jobs.pauseFor': jobs.pauseFor }),
      ...(jobs.search && {
        'jobs.count': jobs.search.count,
        'jobs.byCreation': jobs.search.byCreation,
      }),
      'jobs.add': jobs.add,
      'jobs.exchange': jobs.exchange,
      'jobs.get': jobs.get,
      'jobs.journal': jobs.journal,
      ...(jobs.output && { 'jobs.output': jobs.output }),
      'jobs.list': jobs.list,
      'jobs.counts': jobs.counts,
      ...(jobs.admin && {
        'jobs.announce': jobs.admin.announce,
        'jobs.announcements': jobs.admin.announcements,
        'jobs.leases': jobs.admin.leases,
        'jobs.trim': jobs.admin.trim,
        'jobs.keepExpired': jobs.admin.keepExpired,
        'jobs.addHistory': jobs.admin.addHistory,
        'jobs.history': jobs.admin.history,
      }),
    },
    sources: {
      'jobs.watch': ({ news }, name: string, hint: JobHint) =>
        jobs.watch(name, hint, () => news(0)),
    },
  }
}

export function remoteJobs(runtime: Runtime, link: Link): JobStore {
  return {
    pollMs: 5_000,
    declare: (...values) => link.call('jobs.declare', ...values),
    names: () => link.call('jobs.names'),
    pause: (...values) => link.call('jobs.pause', ...values),
    pauseFor: (...values) => link.call('jobs.pauseFor', ...values),
    search: {
      count: (...values) => link.call('jobs.count', ...values),
      byCreation: (...values) => link.call('jobs.byCreation', ...values),
    },
    add: (...values) => link.call('jobs.add', ...values),
    exchange: (...values) => link.call('jobs.exchange', ...values),
    get: (...values) => link.call('jobs.get', ...values),
    journal: (...values) => link.call('jobs.journal', ...values),
    output: (...values) => link.call('jobs.output', ...values),
    list: (...values) => link.call('jobs.list', ...values),
    counts: (name) => link.call('jobs.counts', name),
    admin: {
      announce: (...values) => link.call('jobs.announce', ...values),
      announcements: () => link.call('jobs.announcements'),
      leases: (...values) => link.call('jobs.leases', ...values),
      trim: (...values) => link.call('jobs.trim', ...values),
      keepExpired: (name) => link.call('jobs.keepExpired', name),
      addHistory: (buckets) => link.call('jobs.addHistory', buckets),
      history: (range) => link.call('jobs.history', range),
    },
    watch: (name, hint, wake) => subscribeToWakes(runtime, link, 'jobs.watch', [name, hint], wake),
  }
}
