/** The verdict of a rotation that looks in the wrong place. */
import { expect, it } from 'vitest'
import { queue } from '../../../../src/api/messaging.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { rotate } from '../../../../src/node/encryption/rotation/rotation.ts'
import type { ReencryptOptions } from '../../../../src/node/encryption/rotation/types.ts'
import type { NodeKeyring } from '../../../../src/node/encryption/rotation/usage.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const [older, newer] = ['o'.repeat(32), 'n'.repeat(32)]
const reencrypt = (node: HoldfastNode, options: ReencryptOptions = {}) =>
  rotate(node, node.encryption as NodeKeyring, options)

it(
  'SC-5: a namespace without a trace of encryption does not prove that a secret is unused',
  withNode(
    async ({ node, another }) => {
      await queue(node, 'orders').send('soap')
      await using mistyped = another({ namespace: 'tset', secrets: [newer, older] })
      expect(await reencrypt(mistyped, { check: true })).toMatchObject({
        oldSecrets: 'unknown',
        unchecked: [{ kind: 'namespace', reason: expect.stringContaining('"tset"') }],
      })
      expect((await reencrypt(mistyped, { ignore: ['namespace'] })).oldSecrets).toBe('unused')
      await using right = another({ secrets: [newer, older] })
      expect((await reencrypt(right)).oldSecrets).toBe('unused')
    },
    { secrets: [older] },
  ),
)
