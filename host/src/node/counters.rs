//! Reports a process's traffic and sync counters to `coracle bench`.

use std::io::{self, BufRead, Write};

use coracle_server::internal::Traffic;

/// Answers each input line with the counters, until the input ends.
///
/// # Errors
/// If reading or writing fails.
pub fn serve(traffic: &Traffic, input: impl BufRead, mut output: impl Write) -> io::Result<()> {
    for line in input.lines() {
        line?;
        serde_json::to_writer(&mut output, &traffic.counted())?;
        output.write_all(b"\n")?;
        output.flush()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {

    use coracle_server::internal::Counted;

    use super::*;

    #[test]
    fn each_line_is_answered_with_what_was_counted() {
        let traffic = Traffic::default();
        traffic.sent(100);
        traffic.received(7);
        let mut output = Vec::new();
        serve(&traffic, &b"\n\n"[..], &mut output).unwrap();
        let lines = String::from_utf8(output).unwrap();
        let counted: Vec<Counted> =
            lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(counted, [traffic.counted(); 2]);
        assert_eq!((counted[0].sent_bytes, counted[0].received_bytes), (100, 7));
    }
}
