//! IAM wildcard patterns: `*` matches any text and `?` one character.

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern(Box<[char]>);

impl Pattern {
    pub fn new(text: &str) -> Self {
        Self(text.chars().collect())
    }

    /// Whether the pattern matches all of `text`.
    pub fn fits(&self, text: &str) -> bool {
        self.after(text)[self.0.len()]
    }

    /// The patterns that remain after `prefix`: this pattern matches `prefix` + `suffix` if one of them matches
    /// `suffix`.
    pub fn rests(&self, beginning: &str) -> Vec<Pattern> {
        let reached = self.after(beginning);
        // A reachable `*` subsumes the position after it.
        let covered = |at: usize| at > 0 && reached[at - 1] && self.0[at - 1] == '*';
        let places = (0..=self.0.len()).filter(|at| reached[*at] && !covered(*at));
        places.map(|at| Self(self.0[at..].into())).collect()
    }

    /// A matching text, with `placeholder` for each `*`.
    pub fn example(&self, filling: &str) -> String {
        let mut text = String::new();
        for letter in &self.0 {
            match letter {
                '*' => text.push_str(filling),
                '?' => text.push('x'),
                letter => text.push(*letter),
            }
        }
        text
    }

    /// The pattern positions that are reachable after `text`. Takes O(text × pattern) steps, so no input causes
    /// backtracking.
    fn after(&self, text: &str) -> Vec<bool> {
        let mut reached = vec![false; self.0.len() + 1];
        reached[0] = true;
        self.pass_stars(&mut reached);
        for letter in text.chars() {
            for at in (0..reached.len()).rev() {
                let stays = self.0.get(at) == Some(&'*') && reached[at];
                let comes = at > 0 && reached[at - 1] && (self.0[at - 1] == '?' || self.0[at - 1] == letter);
                reached[at] = stays || comes;
            }
            self.pass_stars(&mut reached);
        }
        reached
    }

    /// `*` also matches the empty text.
    fn pass_stars(&self, reached: &mut [bool]) {
        for (at, letter) in self.0.iter().enumerate() {
            if *letter == '*' && reached[at] {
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
        for (pattern, text, fits) in [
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
            assert_eq!(Pattern::new(pattern).fits(text), fits, "{pattern} {text}");
        }
    }

    proptest! {
        #[test]
        fn fits_as_a_regular_expression(pattern in "[ab*?]{0,8}", text in "[ab*]{0,8}") {
            let expression = regex::escape(&pattern).replace("\\*", ".*").replace("\\?", ".");
            let expected = regex::Regex::new(&format!("^{expression}$")).unwrap().is_match(&text);
            prop_assert_eq!(Pattern::new(&pattern).fits(&text), expected);
        }

        #[test]
        fn rests_fit_the_end_where_the_pattern_fits_the_whole(pattern in "[ab*?]{0,8}", a in "[ab]{0,5}", b in "[ab]{0,5}") {
            let pattern = Pattern::new(&pattern);
            prop_assert_eq!(pattern.rests(&a).iter().any(|rest| rest.fits(&b)), pattern.fits(&format!("{a}{b}")));
            prop_assert!(pattern.fits(&pattern.example("ab")));
        }
    }
}
