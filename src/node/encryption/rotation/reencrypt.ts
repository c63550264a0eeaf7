/**
 * The public entry to key rotation. Its code loads on first use.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireList,
  requireNode,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { ReencryptOptions, RotationReport } from './types.ts'
import type { NodeKeyring } from './usage.ts'

const loadRotation = lazyModule(() => import('./rotation.ts'))

const names = optionNames<ReencryptOptions>(
  { check: true, databases: true, ignore: true, signal: true },
  { dryRun: 'check' },
)

/**
 * Rewrites stored values with the first of the node's `secrets`, and reports whether an older secret is still needed.
 *
 * Run it after every process has the new secret first. It is safe to repeat, and to run beside the application. What
 * cannot be rewritten, such as an audit log or a broker's log, is counted or named in the report.
 *
 * @example
 * const { oldSecrets } = await reencrypt(node)
 * if (oldSecrets === 'unused') console.log('only backups still need the old secret')
 */
export async function reencrypt(
  node: HoldfastNode,
  options: ReencryptOptions = {},
): Promise<RotationReport> {
  requireNode(node)
  requireOptions('options of reencrypt', options)
  checkOptionNames(node, 'reencrypt()', options, names)
  const { check = false, databases = [], ignore = [] } = options
  if (typeof check !== 'boolean') {
    throw new InvalidArgumentError(`check is ${shownValue(check)}; expected true or false`)
  }
  for (const [subject, list] of Object.entries({ databases, ignore })) {
    if (!Array.isArray(list) || list.length > 0) requireList(subject, list, 1_000)
  }
  for (const kind of ignore) requireText('a kind in ignore', kind, 100)
  if (databases.some((driver) => driver?.offers?.database !== true)) {
    throw new InvalidArgumentError(
      'an entry of databases is no SQL driver; expected one like postgres(pool)',
    )
  }
  if (!('rawPort' in node.encryption)) {
    throw new InvalidArgumentError(
      'the node has no secrets; expected holdfast({ secrets: [newer, older] })',
    )
  }
  // A rewrite that is still in flight changes no value, only its ciphertext.
  const limit = { subject: 'reencrypt()', signal: options.signal, outcome: 'not-applied' } as const
  return limitCall(node.runtime, limit, async () =>
    (await loadRotation()).rotate(node, node.encryption as NodeKeyring, options),
  )
}
