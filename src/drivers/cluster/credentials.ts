/**
 * Credentials and roles in a cluster. Clients use the stores, operators change members and make backups, and members vote.
 * A member can write anything into the log, so its credentials count for the other two roles as well.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import {
  requireInteger,
  requireList,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../core/options/arguments.ts'
import type { ByteStream } from '../../core/runtime/network.ts'
import {
  type MutualTls,
  type NetworkTls,
  type PreSharedKey,
  requireTls,
} from '../../core/runtime/tls/credentials.ts'

type Secret = string | readonly string[]

/** `secret` or `tls`. With neither: loopback addresses only, where every process of the machine may do everything. */
export interface ClusterCredentials {
  /**
   * The pre-shared key of this process's role: 16 to 1_024 random bytes as text. During a rotation, give up to four:
   * the first is offered, and a member accepts all.
   */
  readonly secret?: Secret | undefined
  /** Certificates. Those of members, and no others, have the `clusterId` among their names. */
  readonly tls?: MutualTls | undefined
  /**
   * Identifies the cluster. It must be the same for all members and clients.
   * @defaultValue 'holdfast'
   */
  readonly clusterId?: string | undefined
}

export type Role = 'clients' | 'operators'

export interface MemberCredentials extends ClusterCredentials {
  /** With `secret`: what clients give as their `secret`. */
  readonly clientSecret?: Secret | undefined
  /** With `secret`: what operators give as their `secret`. */
  readonly operatorSecret?: Secret | undefined
  /**
   * With `tls`: the clients and operators, by the first name in their certificates.
   * @defaultValue none
   */
  readonly allow?: { readonly [Name in Role]?: readonly string[] | undefined } | undefined
}

export const defaultClusterId: string = 'holdfast'

/** @throws {InvalidArgumentError | ConfigurationError} */
export function resolveTls(credentials: MemberCredentials): NetworkTls | undefined {
  const { tls, secret, clientSecret, operatorSecret, clusterId = defaultClusterId } = credentials
  requireText('clusterId', clusterId, 128)
  if (tls !== undefined) requireTls('tls of the cluster', tls, 'mutual')
  const keys = [
    ...toPreSharedKeys('secret', secret, clusterId),
    ...toPreSharedKeys('clientSecret', clientSecret, keyName('clients', clusterId)),
    ...toPreSharedKeys('operatorSecret', operatorSecret, keyName('operators', clusterId)),
  ]
  if (keys.length === 0) return tls
  if (tls !== undefined)
    throw new ConfigurationError('both tls and a secret are given; expected one')
  if (secret === undefined) {
    throw new ConfigurationError(
      'only clients or operators have a secret; expected one for members, too',
    )
  }
  if (new Set(keys.map((key) => key.secret.join())).size < keys.length) {
    throw new ConfigurationError('a secret is given twice; expected different ones for each role')
  }
  return { scope: clusterId, keys }
}

const keyName = (role: Role, clusterId: string): string => `${role} of ${clusterId}`

function toPreSharedKeys(
  subject: string,
  secrets: Secret | undefined,
  name: string,
): PreSharedKey[] {
  if (secrets === undefined) return []
  const texts = typeof secrets === 'string' ? [secrets] : secrets
  requireList(subject, texts, 4)
  return texts.map((text) => {
    // An error message may contain the length, but never the secret.
    const secret = new TextEncoder().encode(typeof text === 'string' ? text : '')
    requireInteger(`length of ${subject} in bytes of text`, secret.length, 16, 1_024)
    return { name, secret }
  })
}

/** @throws {ConfigurationError} the other side of the stream does not have this role. */
export type RoleCheck = (stream: ByteStream, role: Role) => void

/** @throws {InvalidArgumentError | ConfigurationError} */
export function roleCheck({
  tls,
  secret,
  allow,
  clusterId = defaultClusterId,
}: MemberCredentials): RoleCheck {
  requireOptions('allow', allow)
  for (const [role, names] of Object.entries(allow ?? {})) {
    requireOneOf('a role in allow', role, ['clients', 'operators'])
    if (names === undefined) continue
    requireList(`allow.${role}`, names, 1_000)
    for (const name of names) requireText(`a name in allow.${role}`, name, 300)
    if (tls === undefined)
      throw new ConfigurationError(
        'allow is set without tls; expected tls, because allow lists certificate names',
      )
  }
  if (tls === undefined && secret === undefined) return () => {}
  return ({ peerNames = [] }, role) => {
    if (peerNames.includes(clusterId)) return
    const [name = ''] = peerNames
    if (tls === undefined ? name === keyName(role, clusterId) : allow?.[role]?.includes(name))
      return
    throw new ConfigurationError(
      `the credentials are those of "${name}"; expected those of the cluster's ${role}`,
    )
  }
}
