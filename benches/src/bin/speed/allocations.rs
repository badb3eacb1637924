//! What a worker allocates for each message.

use std::error::Error;

use outbox_benches::table::{number, print};

use crate::benchmarks::Play;

/// Those that are written in Rust, and drain this many within a few seconds.
const CANDIDATES: [&str; 4] = ["by-hand", "outbox", "pgmq", "graphile"];
const MESSAGES: u64 = 20_000;

impl Play<'_> {
    /// Once each: the figures hardly change.
    pub(crate) async fn allocations(&mut self) -> Result<(), Box<dyn Error>> {
        let mut rows = Vec::new();
        for name in CANDIDATES {
            let mut scene = self.scene(name).await?;
            self.fill(&mut scene, name, MESSAGES).await?;
            self.stage.settle(&mut scene).await?;
            let words = ["drain", &scene.url, &MESSAGES.to_string()];
            let done = self.candidates.run(name, &words).await?;
            let per_message = |figure: &str| {
                let all = done[figure].as_f64();
                let all = all.ok_or("the candidates don't count: run this by benches/speed")?;
                #[expect(clippy::cast_precision_loss, reason = "a small number")]
                Ok::<_, Box<dyn Error>>(all / MESSAGES as f64)
            };
            rows.push(vec![
                name.to_owned(),
                number(per_message("allocations")?, 1),
                number(per_message("allocated_bytes")?, 0),
            ]);
        }
        print(
            "Allocations of the worker, for each message",
            &["", "allocations", "bytes"],
            &rows,
        );
        Ok(())
    }
}
