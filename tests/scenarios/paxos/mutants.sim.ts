/**
 * The wrong Paxoses of the protocol, on a host, and one more that only a host can have.
 */
import { decode, encode } from '../../../src/core/protocols/hosts/paxos/codec.ts'
import type { PaxosHostOptions } from '../../../src/core/protocols/hosts/paxos/types.ts'
import { step, take } from '../../../src/core/protocols/paxos/paxos.ts'
import type { PaxosInput } from '../../../src/core/protocols/paxos/types.ts'
import type { PaxosScenarioOptions } from './paxos.sim.ts'
import { type Mutant, mutants } from './protocol/mutants.sim.ts'

export const mutantScenarios: Readonly<Record<string, PaxosScenarioOptions>> = {
  ...Object.fromEntries(
    Object.entries(mutants).map(([name, { forgets, ...bug }]) => {
      return [name, forgets === undefined ? bug : { ...bug, storage: forgetting(forgets) }]
    }),
  ),
  'PX-5: what was done is not in the snapshot': {
    protocol: {
      step: (state, input, nowMs) => step(state, forgettingClients(input), nowMs),
      take,
    },
  },
}

function forgetting(
  lost: NonNullable<Mutant['forgets']>,
): NonNullable<PaxosHostOptions['storage']> {
  return (storage, id) => ({
    ...storage,
    write: (batch) =>
      storage.write(
        batch.map((write) => {
          return { ...write, records: write.records.filter((one) => !lost(one, id)) }
        }),
      ),
  })
}

function forgettingClients(input: PaxosInput): PaxosInput {
  if (input.kind !== 'snapshot') return input
  type Picture = { readonly sessions: readonly object[]; readonly state: Uint8Array }
  const { sessions, state } = decode<Picture>(input.state)
  const forgotten = sessions.map((session) => ({ ...session, answers: [], lowest: 1 }))
  return { ...input, state: encode({ sessions: forgotten, state }) }
}
