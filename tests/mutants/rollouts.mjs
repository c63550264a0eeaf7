/** Bugs in rollouts: users stay with a release that must not have them. */
export const rollouts = [
  {
    id: 'rollback-keeps-the-canary',
    scenario: 'rollout',
    file: 'src/features/services/rollout/traffic-split.ts',
    from: 'isCommitted ? canary?.release : split.present',
    to: 'canary?.release',
    breaks: 'a release that was rolled back gets all users',
  },
  {
    id: 'end-told-before-the-split',
    scenario: 'rollout',
    file: 'src/features/services/rollout/rollout-part.ts',
    from: "found?.status === 'resolved'",
    to: 'false',
    breaks: 'a rollout is reported as rolled back while its release still has users',
  },
]
