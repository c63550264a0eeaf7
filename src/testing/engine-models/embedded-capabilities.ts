/** The capabilities of the SQLite stores behind a network. As with any driver, they are known before the first connection. */

import type { LeaseCapabilities } from '../../core/ports/lease-store.ts'
import type { QueueCapabilities } from '../../core/ports/queue-store.ts'
import type { RecordCapabilities } from '../../core/ports/record-store.ts'
import type { RegistryCapabilities } from '../../core/ports/registry.ts'
import type { LogEngine } from '../../drivers/shared/logs/log-engine.ts'

export interface EmbeddedCapabilities {
  readonly leases: LeaseCapabilities
  readonly registry: RegistryCapabilities
  readonly records: RecordCapabilities
  readonly queues: QueueCapabilities
  readonly logs: Pick<LogEngine, 'capabilities' | 'positionPattern'>
}

export function embeddedCapabilities(durability: 'full' | 'relaxed'): EmbeddedCapabilities {
  const isFull = durability === 'full'
  const notes = isFull
    ? 'What was answered survives a power cut of the store.'
    : 'A power cut of the store can take the last answers back.'
  return {
    leases: {
      fencing: isFull ? 'strict' : 'until-failover',
      line: 'leased',
      turnMs: 1_000,
      preventsStarvation: true,
      ttlScope: 'lease',
      ttlMinMs: 10,
      ttlStepMs: 1,
      capacityMax: 1_000,
      shared: true,
      forgets: isFull ? 'never' : 'on-restart',
      notes,
    },
    registry: { ttlMinMs: 100, noticeMs: 2_500, consistency: 'CP', notes },
    records: {
      valueMaxBytes: 1_000_000,
      due: true,
      dueStepMs: 1,
      sharesUserTransaction: false,
      forgets: isFull ? 'never' : 'on-restart',
      notes,
    },
    queues: {
      delay: 'native',
      delayMaxMs: 3_155_760_000_000,
      delayRounding: 0,
      urgent: 'native',
      onceRemembered: 'native',
      onceWhileWaiting: 'native',
      cancel: 'native',
      orderByKey: 'native',
      deadLetters: 'native',
      lengthMax: 'composed',
      ttlMinMs: 100,
      lease: 'timed',
      receipts: 'fenced',
      durability: notes,
    },
    logs: {
      capabilities: { ttlMinMs: 100, openTransactions: 'own', durability: notes },
      positionPattern: /^\d{16}$/,
    },
  }
}
