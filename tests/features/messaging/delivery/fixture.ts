/** The fixture of the delivery tests: a namespace on a broker, the user's tables, and child processes. */
import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { onTestFinished } from 'vitest'
import { queue, topic } from '../../../../src/api/messaging.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { Versioned } from '../../../../src/core/values/schema.ts'
import { type Address, type Connected, connect, type Kind } from './brokers.mjs'

export const patience = { timeout: 200_000, interval: 50 }

export interface Fixture extends Connected {
  readonly address: Address
}

export async function connected(address: Address): Promise<Fixture> {
  const opened = await connect(address)
  onTestFinished(opened.close)
  return { ...opened, address }
}

/** @param url absent: a new SQLite file. */
export function newAddress(broker: string, url: string | undefined): Address {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-delivery-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  const namespace = basename(folder).toLowerCase()
  return { broker, url: url ?? join(folder, 'broker.db'), folder, namespace }
}

/** The two ends of the queue or the topic that the child processes use. */
export function orders(node: HoldfastNode, kind: Kind, options: Versioned<string> = {}) {
  if (kind === 'queue') {
    const both = queue(node, 'orders', options)
    return { sink: both, source: both }
  }
  const sink = topic(node, 'orders', options)
  return { sink, source: sink.group('ledger') }
}

export function childProcess(
  role: 'consumer' | 'producer' | 'backlog',
  options: object,
  flags: readonly string[] = [],
) {
  const program = fileURLToPath(new URL(`${role}.live-child.mjs`, import.meta.url))
  const args = [...flags, program, JSON.stringify(options)]
  return spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] })
}
