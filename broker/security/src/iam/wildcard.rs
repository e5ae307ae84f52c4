//! IAM wildcard patterns: `*` matches any text and `?` one character.

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern(Box<[char]>);

impl Pattern {
    pub fn new(text: &str) -> Self {
        Self(text.chars().collect())
    }

    /// Whether the pattern matches all of `text`.
    pub fn matches(&self, text: &str) -> bool {
        self.reachable_after(text)[self.0.len()]
    }

    /// The patterns that remain after `prefix`: this pattern matches `prefix` + `suffix` if one of them matches
    /// `suffix`.
    pub fn after_prefix(&self, prefix: &str) -> Vec<Pattern> {
        let reached = self.reachable_after(prefix);
        // A reachable `*` subsumes the position after it.
        let covered = |at: usize| at > 0 && reached[at - 1] && self.0[at - 1] == '*';
        let positions = (0..=self.0.len()).filter(|at| reached[*at] && !covered(*at));
        positions.map(|at| Self(self.0[at..].into())).collect()
    }

    /// A matching text, with `placeholder` for each `*`.
    pub fn example(&self, placeholder: &str) -> String {
        let mut text = String::new();
        for ch in &self.0 {
            match ch {
                '*' => text.push_str(placeholder),
                '?' => text.push('x'),
                ch => text.push(*ch),
            }
        }
        text
    }

    /// The pattern positions that are reachable after `text`. Takes O(text × pattern) steps, so no input causes
    /// backtracking.
    fn reachable_after(&self, text: &str) -> Vec<bool> {
        let mut reached = vec![false; self.0.len() + 1];
        reached[0] = true;
        self.skip_stars(&mut reached);
        for ch in text.chars() {
            for at in (0..reached.len()).rev() {
                let stays = self.0.get(at) == Some(&'*') && reached[at];
                let advances = at > 0 && reached[at - 1] && (self.0[at - 1] == '?' || self.0[at - 1] == ch);
                reached[at] = stays || advances;
            }
            self.skip_stars(&mut reached);
        }

        reached
    }

    /// `*` also matches the empty text.
    fn skip_stars(&self, reached: &mut [bool]) {
        for (at, ch) in self.0.iter().enumerate() {
            if *ch == '*' && reached[at] {
                reached[at + 1] = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn stars_and_question_marks() {
        for (pattern, text, matches) in [
            ("", "", true),
            ("", "a", false),
            ("*", "", true),
            ("a*", "a", true),
            ("a*c", "abcbc", true),
            ("a*c", "abcb", false),
            ("?", "é", true),
            ("?", "", false),
            ("*?b", "b", false),
            ("**b*", "abc", true),
        ] {
            assert_eq!(Pattern::new(pattern).matches(text), matches, "{pattern} {text}");
        }
    }

    proptest! {
        #[test]
        fn matches_like_the_equivalent_regex(pattern in "[ab*?]{0,8}", text in "[ab*]{0,8}") {
            let expression = regex::escape(&pattern).replace("\\*", ".*").replace("\\?", ".");
            let expected = regex::Regex::new(&format!("^{expression}$")).unwrap().is_match(&text);
            prop_assert_eq!(Pattern::new(&pattern).matches(&text), expected);
        }

        #[test]
        fn after_prefix_agrees_with_matching_the_whole_text(pattern in "[ab*?]{0,8}", a in "[ab]{0,5}", b in "[ab]{0,5}") {
            let pattern = Pattern::new(&pattern);
            prop_assert_eq!(pattern.after_prefix(&a).iter().any(|rest| rest.matches(&b)), pattern.matches(&format!("{a}{b}")));
            prop_assert!(pattern.matches(&pattern.example("ab")));
        }
    }
}
