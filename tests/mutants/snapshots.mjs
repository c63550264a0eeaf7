/** Bugs in Chandy–Lamport snapshots and their channels. */
const mutant = (id, file, from, to, breaks) => ({
  id,
  scenario: 'cuts',
  file: `src/core/protocols/chandy-lamport/${file}.ts`,
  from,
  to,
  breaks,
})

export const cuts = [
  mutant(
    'cut-records-past-marker',
    'snapshot-machine',
    'if (!recording.open.has(from)) continue',
    '',
    'a message that follows the marker counts as in flight',
  ),
  mutant(
    'cut-channel-skips-gap',
    'fifo-channel',
    'if (first > this.#received) return []',
    '',
    'a marker overtakes a lost message',
  ),
  mutant(
    'cut-ignores-restart',
    'snapshot-machine',
    'channel.isOtherIncarnation(segment)',
    'false',
    'a member that lost its state is taken for the old one',
  ),
  mutant(
    'cut-ignores-epoch',
    'snapshot-machine',
    'if (compareEpochs(epoch, this.#epoch) !== 0) return',
    '',
    'a message from before a restore arrives after it',
  ),
  mutant(
    'cut-restored-twice',
    'snapshot-machine',
    'compareEpochs(epoch, this.#epoch) > 0',
    'compareEpochs(epoch, this.#epoch) >= 0',
    'a repeated request takes a member back again',
  ),
]
