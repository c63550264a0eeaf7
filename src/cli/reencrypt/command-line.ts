/**
 * The command line of `holdfast reencrypt`.
 */
import process from 'node:process'
import { InvalidArgumentError } from '../../errors.ts'
import type { EncryptedRecords } from '../../node/encryption/records.ts'
import { type Command, command } from '../command-line/command.ts'
import { place } from '../transactions/command-line.ts'

export const reencrypt: Command = command({
  name: 'reencrypt',
  about: 'Encrypts all records with the newest secret, after a key rotation.',
  notes:
    'HOLDFAST_SECRETS has the secrets, the newest first, with commas between them; the other commands read it, too. ' +
    'It rewrites only records. Events of aggregates and audit logs need their secret forever, and messages until they are deleted.',
  options: place,
  async run(values) {
    if (!process.env.HOLDFAST_SECRETS) {
      throw new InvalidArgumentError('HOLDFAST_SECRETS is not set; expected NEW,OLD')
    }
    const { withNode } = await import('../engine-choice.ts')
    return withNode(values, async (node) => {
      const records = (await node.port('records')) as EncryptedRecords
      process.stdout.write(`records written again: ${await records.reencrypt()}\n`)
      return 0
    })
  },
})
