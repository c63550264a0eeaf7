/**
 * The protocol between inspectable processes: their entry in the registry, two RPC procedures, and the key of their TLS.
 */
import type {
  CommandRequest,
  CommandResult,
  Sections,
} from '../../../core/observability/publications.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { PreSharedKeys } from '../../../core/runtime/tls/credentials.ts'
import {
  type Procedure,
  procedure,
  type Service,
  service,
} from '../../../features/services/rpc/service.ts'

export const peerPrefix = 'inspectable/'

export interface PeerEntry {
  readonly format: 1
  readonly instance: string
  readonly address: string
  readonly pid: number
  readonly startedAtMs: number
  /** Random for each start. It salts the key, so a process that takes over the port cannot be mistaken for this one. */
  readonly salt: string
}

export type PeerProcedures = {
  readonly read: Procedure<void, Sections>
  readonly run: Procedure<CommandRequest, CommandResult>
}

export const peerService: Service<PeerProcedures> = service('holdfast.inspect', {
  procedures: {
    read: procedure<void, Sections>(),
    run: procedure<CommandRequest, CommandResult>(),
  },
})

/** The longest output of a command fits, in UTF-8 and quoted. */
export const peerLimits = { messageBytesMax: 33_554_432, sendBytesMax: 67_108_864 } as const

/** Without a secret the salt is the secret: only readers of the registry know it. */
export function derivePeerKeys(
  { runtime, namespace }: HoldfastNode,
  secret: string | undefined,
  salt: string,
): PreSharedKeys {
  const key = runtime.cryptography.deriveKey(secret ?? salt, salt, peerService.name)
  return { scope: namespace, keys: [{ name: 'peer', secret: key }] }
}

export function parsePeerEntry(text: string): PeerEntry | undefined {
  try {
    const entry: PeerEntry = JSON.parse(text)
    const { format, instance, address, salt } = entry
    const isValid = [instance, address, salt].every((field) => typeof field === 'string')
    return format === 1 && isValid ? entry : undefined
  } catch {
    return undefined
  }
}
