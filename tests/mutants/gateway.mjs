/** Bugs in what the reverse proxy sends again, and in what it then says. */
const machine = 'src/features/services/retries/retry-machine.ts'
const mutant = (id, from, to, breaks, file = machine) => ({
  id,
  scenario: 'proxy',
  file,
  from,
  to,
  breaks,
})

export const proxying = [
  mutant(
    'proxy-repeats-post',
    'ended.broken > 0',
    'false',
    'a POST whose response was lost goes to a second endpoint',
  ),
  mutant(
    'proxy-keeps-connecting',
    'if (!other.isSent)',
    'if (false)',
    'a slow connection delivers a POST that has gone elsewhere meanwhile',
  ),
  mutant(
    'proxy-denies-lost-request',
    'appliedCount(this.state) > 0 ?',
    'appliedCount(this.state) > 1 ?',
    'a request that an endpoint has got is reported as not applied',
    'src/features/services/gateway/reverse-proxy.ts',
  ),
]
