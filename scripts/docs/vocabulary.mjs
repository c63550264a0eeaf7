/**
 * Private terms that readers would have to decode, each with the standard term to write instead.
 */
export const vocabulary = [
  [
    /\b(a|its|their|whose|one) right\b(?! (after|before|away|now))|\bthe right (to|is|of|ends|was)\b/,
    'lease, lock or permit',
  ],
  [
    /\b(first|place|waits?|waiting|stands?) in (the |its )?line\b|\bline of waiters\b/,
    'wait queue',
  ],
  [/\b(my|its|their|whose|process's|holder's) death\b/, 'crash'],
  [/\bsigns? of life\b/, 'heartbeat'],
  [/\b(comes?|came) again\b/, 'is retried, or is redelivered'],
  [/\bgrowing pauses?\b/, 'exponential backoff'],
  [/\bin hand\b/, 'in flight'],
  [/\b(has|have|is|no|for) room\b/, 'capacity'],
  [/\b(a|one|each|next|last|two) looks?\b(?!-| at)|\blooks? (again|once|every)\b/, 'poll'],
  [/\bbrakes?\b/, 'soft limit'],
  [/\btwice is as good as once\b/, 'idempotent'],
  [/\bin good order\b/, 'gracefully'],
  [/\b(is|are|was|were) away\b|\bout of reach\b/, 'is unavailable'],
  [/\ba split\b(?![ -]brain)/, 'network partition'],
  [/(?<![/'"-])\bdoors?\b(?![/'"-]|\.md|:)/, 'protocol endpoint, or entry point'],
  [/\bthe house\b/, 'the architecture'],
  [/(?<!\.)\bfloors?\b(?!\()/, 'layer, or baseline'],
  [
    /\b(a|one|each|its|earlier|next) life\b(?! ?cycle)|\b(\d+|million|many|of|all) lives\b/,
    'run, or incarnation',
  ],
  [/(?<![:/-])\btrials?\b(?![/-])/, 'scenario, or test'],
  [/\bblows?\b/, 'fault'],
  [/\bjudges?\b/, 'checker, or checks'],
  [/\bplanted (bugs?|faults?)\b|\bbugs? planted\b/, 'mutant'],
  [/\bmend(s|ed|ing)?\b|\bputs? (it |that )?right\b/, 'fix'],
  [/\bby chance\b|\b(time|clocks?)(,| and) chance\b/, 'randomness, or at random'],
  [
    /\b(somebody|nobody|whoever|everybody|anybody)\b/,
    'the actor: another process, no consumer, the caller',
  ],
  [/\bstrangers?\b/, 'third party, or unauthenticated client'],
  [/\banew\b/, 'again'],
  [/\bis no (JSON|text|list|number|driver|function|object|URL)\b/, 'is not JSON, is not a string'],
  [
    /\b(after|for|within|every|has|lives?) so (long|many|much)\b(?! (as|that))/,
    'this long, this many',
  ],
].map(([pattern, instead]) => [new RegExp(pattern.source, 'i'), instead])

/** Names in backticks are identifiers, and stay. */
export function privateTerms(text) {
  const prose = text
    .replace(/`[^`\n]*`/g, '``')
    .replace(/\]\([^)]*\)/g, ']')
    .replace(/\s*\n[\s*]*/g, ' ')
  return vocabulary.flatMap(([pattern, instead]) => {
    const found = pattern.exec(prose)
    return found === null ? [] : [`"${found[0]}": write ${instead}`]
  })
}
