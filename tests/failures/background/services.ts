import { setTimeout as pause } from 'node:timers/promises'
import {
  barrier,
  hybridClock,
  latch,
  lock,
  membership,
  sequence,
  swim,
} from '../../../src/api/coordination.ts'
import { discovery, dnsServer, registration } from '../../../src/api/services.ts'
import { followSplit } from '../../../src/features/services/rollout/split-follower.ts'
import type { HoldfastNode } from '../../../src/index.ts'
import type { BackgroundRow } from '../background-row.ts'

const ttl = { ttlMs: 6_000 }
const aborted = ({ signal }: { readonly signal: AbortSignal }) =>
  new Promise((resolve) => signal.addEventListener('abort', resolve))

/** As an application does: calls again and again, and handles its own errors without a word to the node. */
function repeat(node: HoldfastNode, call: () => Promise<unknown>): void {
  void (async () => {
    while (!node.signal.aborted)
      await call()
        .catch(() => {})
        .then(() => pause(200))
  })()
}

export const rows: Record<string, BackgroundRow> = {
  'held lock': {
    start: ({ node }) => repeat(node, async () => lock(node, 'own', ttl).run('1', aborted)),
  },
  'swim membership': { start: ({ node }) => membership(node, 'own', { detector: swim() }).join() },
  'latch wait': {
    start: ({ node }) => repeat(node, async () => latch(node, 'own', { parties: 2 }).wait('1')),
  },
  'barrier wait': {
    start: ({ node }) =>
      repeat(node, async () => barrier(node, 'own', { ...ttl, parties: 2 }).enter('1')),
  },
  'sequence prefetch': {
    only: 'postgres',
    start: ({ node }) => repeat(node, async () => sequence(node, 'own', { step: 12 }).next()),
  },
  'hybrid clock': { start: ({ node }) => repeat(node, async () => hybridClock(node, 'own').now()) },
  registration: { start: ({ node }) => registration(node, 'own', { address: '127.0.0.1:9' }) },
  discovery: { start: ({ node }) => discovery(node, 'own') },
  'DNS server': {
    start: ({ node }) => dnsServer(node, 'shop.internal', { listen: '127.0.0.1:0' }),
  },
  'traffic split': { start: ({ node }) => void followSplit(node, 'own', node.signal, () => {}) },
}
